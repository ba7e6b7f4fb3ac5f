{{- /* The first group is never new. Whether another one is, only that group can tell. */}}
{{- range $set := include "gantry.sets" . | fromJsonArray }}
{{- with and $.Values.broker.spreadToNewGroups $set.number $ }}
---
# Gives a group of brokers that has no topics the users, groups and topics of the others.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "gantry.metadata" (list . (printf "%s-spread-%s" (include "gantry.name" .) (trimPrefix "broker-" $set.group))) | nindent 2 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
    # Before the Job that creates the topics of the values, after which the group would not be new.
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    metadata:
      labels:
        # Another name than the servers', so that no Service selects this pod.
        app.kubernetes.io/name: gantry-spread
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      {{- include "gantry.podSpec" . | nindent 6 }}
      {{- include "gantry.nodes" .Values.broker | nindent 6 }}
      restartPolicy: Never
      containers:
        - {{- include "gantry.container" . | nindent 10 }}
          args:
            - cluster
            - spread
            - {{ $set.group }}
            - --if-new
            - --wait=5m
            {{- if .Values.broker.spreadForce }}
            - --force
            {{- end }}
            {{- range .Values.broker.spreadExclude }}
            - {{ printf "--exclude=%s" . | quote }}
            {{- end }}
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
{{- end }}
