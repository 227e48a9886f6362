{{- if and .Values.upgrades.managed .Values.upgrades.admissionPolicy -}}
# Permission to patch a StatefulSet allows running anything with any Secret of the namespace. RBAC cannot limit that.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "dwd.globalName" . }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - {apiGroups: [apps], apiVersions: [v1], operations: [UPDATE], resources: [statefulsets]}
      - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods/ephemeralcontainers]}
  matchConditions:
    - name: asked-by-a-node
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "dwd.name" . }}"
  variables:
    - name: images
      expression: {{ printf "r'^%s:[0-9]+[.][0-9]+[.][0-9]+$'" (regexQuoteMeta .Values.image.repository) | quote }}
    - name: new
      expression: dyn(object).spec
    - name: old
      expression: dyn(oldObject).spec
    # Pairs of new and old values, each with the keys that may differ.
    - name: pairs
      expression: >-
        [[variables.new, variables.old, dyn(['template', 'updateStrategy'])],
         [variables.new.template, variables.old.template, dyn(['spec'])],
         [variables.new.template.spec, variables.old.template.spec, dyn(['containers', 'initContainers'])],
         [variables.new.template.spec.containers[0], variables.old.template.spec.containers[0], dyn(['image'])],
         [variables.new.template.spec.initContainers[0], variables.old.template.spec.initContainers[0], dyn(['image'])]]
    - name: daemon
      expression: variables.new.containers.filter(one, one.name == 'dwd')[0]
  validations:
    - message: a node may change only the release and the update strategy of its StatefulSet
      expression: >-
        request.resource.resource != 'statefulsets' ||
        variables.pairs.all(pair,
          size(pair[0]) == size(pair[1]) && pair[0].all(key, key in pair[2] || (key in pair[1] && pair[0][key] == pair[1][key]))
        ) &&
        [variables.new.template.spec.containers, variables.new.template.spec.initContainers].all(
          containers, size(containers) == 1 && containers[0].image.matches(variables.images))
    - message: a node may add only a container of its own image, with its own variables, mounts and privileges
      expression: >-
        request.resource.resource != 'pods' ||
        variables.new.ephemeralContainers.all(one,
          variables.old.?ephemeralContainers.orValue([]).exists(before, before.name == one.name) ||
          one.image.matches(variables.images) && !has(one.envFrom) && !has(one.volumeDevices) &&
          ['env', 'volumeMounts', 'securityContext'].all(key, key in one && one[key] == variables.daemon[key]))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "dwd.globalName" . }}
  labels: {{- include "dwd.labels" . | nindent 4 }}
spec:
  policyName: {{ include "dwd.globalName" . }}
  validationActions: [Deny]
{{- end }}
