{{- $sets := include "gantry.sets" . | fromJsonArray }}
{{- with $services := and .Values.site (get .Values.sites .Values.site).services }}
{{- $ports := dict "namesrv" (dict "namesrv" 9876) "controller" (dict "controller" 9878) "broker" (dict "remoting" 10911 "replication" 10912) }}
{{- range $set := $sets }}
{{- range .pods }}
---
# Leads the other sites to one pod, also before it is ready and while it stops.
apiVersion: v1
kind: Service
metadata:
  {{- include "gantry.metadata" (list $ (printf "%s-%s" .name $.Values.site)) | nindent 2 }}
  annotations: {{ $services.annotations | default dict | toJson | replace "{pod}" .name | replace "{service}" $set.service }}
spec:
  type: {{ $services.type }}
  {{- if eq $services.type "LoadBalancer" }}
  # A master admits its slaves by their addresses.
  externalTrafficPolicy: Local
  {{- end }}
  {{- with $services.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    {{- include "gantry.selector" $ | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ .name }}
  ports:
    {{- range $name, $port := get $ports $set.component }}
    - {name: tcp-{{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
{{- end }}
{{- end }}
{{- end }}
