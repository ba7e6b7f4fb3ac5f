{{- /* Other brokers may use these name servers too. Those of the release are known by their pods' names in their addresses. */}}
{{- $host := printf "{pod}.%s-broker.%s" (include "gantry.name" .) (include "gantry.domain" .) }}
{{- if .Values.external.remoting.enabled }}{{ $host = .Values.external.remoting.host }}{{ end }}
{{- /* A replica group spans the sites, and is left alone unless all its addresses match. */}}
{{- $hosts := list }}
{{- range $site, $_ := .Values.sites }}
  {{- $hosts = append $hosts (include "gantry.host" (list $ $site "{pod}" (printf "%s-broker" (include "gantry.name" $)))) }}
{{- end }}
{{- /* An install renders the Job without running it, because a rollback runs the hooks of the revision that it returns to. */}}
{{- if and (eq .Values.mode "replicated") (contains "{pod}" $host) (include "gantry.hasBrokers" .) }}
{{- $groups := list }}
{{- range include "gantry.sets" . | fromJsonArray }}{{ $groups = append $groups .group | compact }}{{ end -}}
# Tells the name servers which brokers the values have, so that the doctor does not miss those of a scale-down.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "gantry.metadata" (list . (printf "%s-retire" (include "gantry.name" .))) | nindent 2 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    metadata:
      labels:
        # Another name than the servers', so that no Service selects this pod.
        app.kubernetes.io/name: gantry-retire
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      {{- include "gantry.podSpec" . | nindent 6 }}
      {{- include "gantry.nodes" .Values.broker | nindent 6 }}
      restartPolicy: Never
      containers:
        - {{- include "gantry.container" . | nindent 10 }}
          args:
            - cluster
            - retire
            - --cluster={{ .Values.clusterName }}
            - --keep={{ join "," $groups }}
            - --replicas={{ include "gantry.groupSize" . }}
            {{- range $hosts | default (list $host) }}
            - {{ printf "--only-at=%s:*" (replace "{pod}" (printf "%s-broker-?-*" (include "gantry.name" $)) .) | quote }}
            {{- end }}
            - --best-effort
            {{- range include "gantry.tlsArgs" . | fromJsonArray }}
            - {{ . }}
            {{- end }}
          env:
            {{- include "gantry.commandEnv" . | nindent 12 }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            {{- include "gantry.volumeMounts" . | nindent 12 }}
      volumes:
        {{- include "gantry.volumes" . | nindent 8 }}
{{- end }}
