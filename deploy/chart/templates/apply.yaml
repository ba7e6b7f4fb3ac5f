{{- if include "gantry.manifest" . }}
{{- $groups := list }}
{{- range include "gantry.sets" . | fromJsonArray }}{{ $groups = append $groups .group | compact }}{{ end -}}
# Creates the topics, groups and users of the values, once each group of brokers has a master.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "gantry.metadata" (list . (printf "%s-apply" (include "gantry.name" .))) | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    metadata:
      labels:
        # Another name than the servers', so that no Service selects this pod.
        app.kubernetes.io/name: gantry-apply
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      {{- include "gantry.podSpec" . | nindent 6 }}
      {{- include "gantry.nodes" .Values.broker | nindent 6 }}
      restartPolicy: Never
      containers:
        - {{- include "gantry.container" . | nindent 10 }}
          args:
            - admin
            - apply
            - --filename=/etc/gantry/config/apply.yaml
            - --clusterName={{ .Values.clusterName }}
            - --brokers={{ join "," $groups }}
            - --wait=5m
            {{- if eq .Values.mode "replicated" }}
            - --name-servers
            {{- end }}
            {{- range include "gantry.tlsArgs" . | fromJsonArray }}
            - {{ . }}
            {{- end }}
          env:
            {{- /* Each site gives the users to its own name servers, so that its upgrade succeeds while another is lost. */}}
            - {name: NAMESRV_ADDR, value: {{ include "gantry.ownNameServers" . | quote }}}
            {{- with include "gantry.userEnv" . }}{{ trim . | nindent 12 }}{{ end }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 256Mi}
          volumeMounts:
            {{- include "gantry.volumeMounts" . | nindent 12 }}
      volumes:
        {{- include "gantry.volumes" . | nindent 8 }}
{{- end }}
