{{- $name := include "gantry.name" . }}
{{- $external := .Values.external }}
{{- $single := eq .Values.mode "single" }}
{{- $services := list }}
{{- if and $external.grpc.enabled (include "gantry.hasBrokers" .) }}
  {{- $services = append $services (dict "name" (printf "%s-grpc-external" $name) "target" "grpc" "port" 8081 "nodePort" $external.grpc.nodePort
    "selector" (dict "app.kubernetes.io/component" (include "gantry.brokerComponent" .)) "always" $single) }}
{{- end }}
{{- /* The relay needs no affinity, and some load balancers refuse it. */}}
{{- with include "gantry.relay" . | fromJson }}
  {{- $sticky := eq $external.type "NodePort" }}
  {{- $services = append $services (dict "name" (printf "%s-relay-external" $name) "target" "relay" "port" 8080 "nodePort" .nodePort
    "selector" (dict "app.kubernetes.io/component" (include "gantry.brokerComponent" $)) "always" $single
    "affinity" ($external.relay.sessionAffinity | default (ternary "ClientIP" "None" $sticky))) }}
{{- end }}
{{- if $external.remoting.enabled }}
  {{- $services = append $services (dict "name" (printf "%s-namesrv-external" $name) "target" "namesrv" "port" 9876 "nodePort" $external.remoting.nodePort
    "selector" (dict "app.kubernetes.io/component" (include "gantry.nameServerComponent" .)) "always" $single) }}
  {{- /* Remoting clients connect to the broker that a route names, also while it steps down. */}}
  {{- range $set := include "gantry.sets" . | fromJsonArray }}
    {{- range ternary $set.pods list (hasKey $set "group") }}
      {{- $services = append $services (dict "name" (printf "%s-external" .name) "target" "remoting" "port" 10911 "nodePort" .nodePort
        "selector" (dict "statefulset.kubernetes.io/pod-name" .name) "always" true
        "annotations" ($external.remoting.brokerAnnotations | default dict | toJson | replace "{pod}" .name | fromJson)) }}
    {{- end }}
  {{- end }}
{{- end }}

{{- range $services }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "gantry.metadata" (list $ .name) | nindent 2 }}
  annotations: {{ merge (.annotations | default dict) ($external.annotations | default dict) | toJson }}
spec:
  type: {{ $external.type }}
  {{- with $external.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with $external.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- with .affinity }}
  sessionAffinity: {{ . }}
  {{- end }}
  publishNotReadyAddresses: {{ .always }}
  selector:
    {{- include "gantry.selector" $ | nindent 4 }}
    {{- toYaml .selector | nindent 4 }}
  ports:
    - name: tcp-{{ .target }}
      port: {{ .port }}
      targetPort: {{ .target }}
      {{- if eq $external.type "NodePort" }}
      nodePort: {{ int .nodePort }}
      {{- end }}
{{- end }}
