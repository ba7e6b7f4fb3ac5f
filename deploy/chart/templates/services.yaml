{{- $name := include "gantry.name" . -}}
{{- if include "gantry.hasBrokers" . -}}
# For clients. Each port leads to the pods that have a port of its name.
apiVersion: v1
kind: Service
metadata:
  {{- include "gantry.metadata" (list . $name) | nindent 2 }}
spec:
  # Clients of one server have no other to go to.
  publishNotReadyAddresses: {{ eq .Values.mode "single" }}
  selector:
    {{- include "gantry.selector" . | nindent 4 }}
  ports:
    - {name: tcp-namesrv, port: 9876, targetPort: namesrv}
    - {name: tcp-grpc, port: 8081, targetPort: grpc}
{{- end }}

{{- $services := dict }}
{{- range include "gantry.sets" . | fromJsonArray }}{{ $_ := set $services .service .component }}{{ end }}
{{- range $service, $component := $services }}
---
# The names of the pods. Servers must reach each other before they are ready, and while they stop.
apiVersion: v1
kind: Service
metadata:
  {{- include "gantry.metadata" (list $ $service) | nindent 2 }}
    gantry/headless: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "gantry.selector" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
  ports:
    - {name: http, port: 5557, targetPort: http}
{{- end }}
