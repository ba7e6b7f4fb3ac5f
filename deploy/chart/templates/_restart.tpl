{{/*
Refuses an upgrade that would stop a pod which its set cannot spare. It takes the root, the set and
the checksum of the new pod template.

Kubernetes replaces the pods from the last to the first, and waits for each to be ready. It does
not look at the pods before it, and no disruption budget holds it back. So while pod 0 is down, it
would stop a second one. A set that has too few pods already has nothing to lose.
*/}}
{{- define "gantry.checkRestart" -}}
{{- $ := index . 0 }}{{ $set := index . 1 }}{{ $checksum := index . 2 -}}
{{- /* Helm cannot see the controllers of other sites, so they count as running. */ -}}
{{- $spareControllers := div (include "gantry.controllers" $ | fromJsonArray | len) 2 -}}
{{- $needed := get (dict "broker" $.Values.broker.minInSyncReplicas "controller" (max 1 (sub (len $set.pods) $spareControllers))) $set.component | default 1 | int -}}
{{- $installed := lookup "apps/v1" "StatefulSet" $.Release.Namespace $set.name -}}
{{- if and $installed (ne $checksum (dig "metadata" "annotations" "checksum/pod" "" $installed)) -}}
  {{- $down := list -}}
  {{- range $set.pods -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace .name | default dict -}}
    {{- $ready := false -}}
    {{- range dig "status" "conditions" list $pod }}{{ $ready = or $ready (and (eq .type "Ready") (eq .status "True")) }}{{ end -}}
    {{- if or (not $ready) (dig "metadata" "deletionTimestamp" "" $pod) }}{{ $down = append $down .name }}{{ end -}}
  {{- end -}}
  {{- if and $down (not (has (last $set.pods).name $down)) (eq (int (sub (len $set.pods) (len $down))) $needed) -}}
    {{- fail (printf "the upgrade would stop %s while %s is not ready, and the set needs %d pods: wait until it is ready, or upgrade with --set updateStrategy=OnDelete and delete the pods yourself, that one first" (last $set.pods).name (join ", " $down) $needed) -}}
  {{- end -}}
{{- end -}}
{{- end }}
