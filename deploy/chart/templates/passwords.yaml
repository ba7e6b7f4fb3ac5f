{{- /* The passwords of a release that is not given a secret. They are drawn once, and then read back. */ -}}
{{- $name := include "gantry.passwords" . -}}
{{- if and $name (not .Values.auth.secretName) -}}
{{- $passwords := (lookup "v1" "Secret" .Release.Namespace $name | default dict).data | default dict -}}

{{- if and .Release.IsUpgrade (not $passwords) -}}
  {{- $installed := (lookup "v1" "ConfigMap" .Release.Namespace (include "gantry.name" .) | default dict).data | default dict -}}
  {{- if contains "/etc/gantry/passwords/servers" (toJson $installed) -}}
    {{- fail (printf "this release has users, and new passwords would lock its servers out: set auth.secretName to its secret, or restore the secret %s" $name) -}}
  {{- end -}}
  {{- if not .Values.auth.enabled -}}
    {{- fail "this release has no users, so any pod may read and delete its messages. Choose before you upgrade: auth.enabled: false keeps it open. auth.enabled: true or auth.secretName switches users on, and clients must then log in; see \"Enable users or TLS in a running cluster\" in the manual's page on Kubernetes" -}}
  {{- end -}}
{{- end -}}

{{- $users := list "root" "servers" "metrics" -}}
{{- range .Values.auth.users }}{{ $users = append $users .name }}{{ end -}}
{{- range $users -}}
  {{- if not (hasKey $passwords .) }}{{ $_ := set $passwords . (randAlphaNum 32 | b64enc) }}{{ end -}}
{{- end -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "gantry.metadata" (list . $name) | nindent 2 }}
  annotations:
    # The volumes outlive the release, and have users with these passwords.
    helm.sh/resource-policy: keep
    # Once auth.secretName names this secret, the chart no longer renders it.
    argocd.argoproj.io/sync-options: Prune=false
    kustomize.toolkit.fluxcd.io/prune: disabled
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
# This was rendered without a look at the cluster, so the next rendering has other passwords, which would
# lock the servers out. Kubernetes rejects those. Name this secret in auth.secretName to keep it.
immutable: true
{{- end }}
data:
  {{- toYaml $passwords | nindent 2 }}
{{- end }}
