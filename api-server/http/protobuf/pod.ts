/**
 * The Pod messages of k8s.io.api.core.v1 that crds/kubernetes/pod supports. Unsupported fields are rejected, never dropped.
 */
import {
  bool,
  decodeMessage,
  type Field,
  inline,
  integer,
  integers,
  intOrString,
  list,
  type Message,
  messageMap,
  nested,
  optionalBool,
  optionalInteger,
  optionalNested,
  optionalText,
  rejectUnknownFields,
  text,
  textMap,
  texts,
} from './message.ts'
import { LabelSelector, ObjectMeta, object } from './objects.ts'

const AMOUNT: Message = { 1: text('amount') }
export const quantities = (name: string) => messageMap(name, AMOUNT, 'amount')
const quantity =
  (name: string): Field =>
  (target, raw, budget) => {
    const { amount } = decodeMessage(AMOUNT, raw, budget)
    if (amount !== undefined) target[name] = amount
  }

const named = (...fields: Field[]): Message => ({
  1: text('name'),
  ...Object.fromEntries(fields.map((field, at) => [at + 2, field])),
})
/** An embedded LocalObjectReference. */
const reference = inline(named())

const fieldRef = optionalNested('fieldRef', { 1: text('apiVersion'), 2: text('fieldPath') })
const resourceFieldRef = optionalNested('resourceFieldRef', {
  1: text('containerName'),
  2: text('resource'),
  3: quantity('divisor'),
})
const keySelector: Message = { 1: reference, 2: text('key'), 3: optionalBool('optional') }
const Variable = named(
  text('value'),
  optionalNested('valueFrom', {
    ...rejectUnknownFields,
    1: fieldRef,
    2: resourceFieldRef,
    3: optionalNested('configMapKeyRef', keySelector),
    4: optionalNested('secretKeyRef', keySelector),
  }),
)
const source: Message = { 1: reference, 2: optionalBool('optional') }

const actions: Message = {
  ...rejectUnknownFields,
  1: optionalNested('exec', { 1: texts('command') }),
  2: optionalNested('httpGet', {
    1: text('path'),
    2: intOrString('port'),
    3: text('host'),
    4: text('scheme'),
    5: list('httpHeaders', named(text('value'))),
  }),
  3: optionalNested('tcpSocket', { 1: intOrString('port'), 2: text('host') }),
}
const Probe: Message = {
  ...rejectUnknownFields,
  1: inline({ ...actions, 4: optionalNested('grpc', { 1: integer('port'), 2: optionalText('service') }) }),
  2: integer('initialDelaySeconds'),
  3: integer('timeoutSeconds'),
  4: integer('periodSeconds'),
  5: integer('successThreshold'),
  6: integer('failureThreshold'),
  7: optionalInteger('terminationGracePeriodSeconds'),
}
const Hook: Message = { ...actions, 4: optionalNested('sleep', { 1: integer('seconds') }) }

const seLinux = optionalNested('seLinuxOptions', {
  1: text('user'),
  2: text('role'),
  3: text('type'),
  4: text('level'),
})
const profile = (name: string) => optionalNested(name, { 1: text('type'), 2: optionalText('localhostProfile') })
const windows = optionalNested('windowsOptions', {
  1: optionalText('gmsaCredentialSpecName'),
  2: optionalText('gmsaCredentialSpec'),
  3: optionalText('runAsUserName'),
  4: optionalBool('hostProcess'),
})
const ContainerSecurity: Message = {
  ...rejectUnknownFields,
  1: optionalNested('capabilities', { 1: texts('add'), 2: texts('drop') }),
  2: optionalBool('privileged'),
  3: seLinux,
  4: optionalInteger('runAsUser'),
  5: optionalBool('runAsNonRoot'),
  6: optionalBool('readOnlyRootFilesystem'),
  7: optionalBool('allowPrivilegeEscalation'),
  8: optionalInteger('runAsGroup'),
  9: optionalText('procMount'),
  10: windows,
  11: profile('seccompProfile'),
  12: profile('appArmorProfile'),
}
const PodSecurity: Message = {
  ...rejectUnknownFields,
  1: seLinux,
  2: optionalInteger('runAsUser'),
  3: optionalBool('runAsNonRoot'),
  4: integers('supplementalGroups'),
  5: optionalInteger('fsGroup'),
  6: optionalInteger('runAsGroup'),
  7: list('sysctls', named(text('value'))),
  8: windows,
  9: optionalText('fsGroupChangePolicy'),
  10: profile('seccompProfile'),
  11: profile('appArmorProfile'),
  12: optionalText('supplementalGroupsPolicy'),
  13: optionalText('seLinuxChangePolicy'),
}

const Container: Message = {
  ...rejectUnknownFields,
  1: text('name'),
  2: text('image'),
  3: texts('command'),
  4: texts('args'),
  5: text('workingDir'),
  6: list('ports', named(integer('hostPort'), integer('containerPort'), text('protocol'), text('hostIP'))),
  7: list('env', Variable),
  8: nested('resources', {
    1: quantities('limits'),
    2: quantities('requests'),
    3: list('claims', named(text('request'))),
  }),
  9: list('volumeMounts', {
    1: text('name'),
    2: bool('readOnly'),
    3: text('mountPath'),
    4: text('subPath'),
    5: optionalText('mountPropagation'),
    6: text('subPathExpr'),
    7: optionalText('recursiveReadOnly'),
  }),
  10: optionalNested('livenessProbe', Probe),
  11: optionalNested('readinessProbe', Probe),
  12: optionalNested('lifecycle', {
    ...rejectUnknownFields,
    1: optionalNested('postStart', Hook),
    2: optionalNested('preStop', Hook),
    3: optionalText('stopSignal'),
  }),
  13: text('terminationMessagePath'),
  14: text('imagePullPolicy'),
  15: optionalNested('securityContext', ContainerSecurity),
  16: bool('stdin'),
  17: bool('stdinOnce'),
  18: bool('tty'),
  19: list('envFrom', {
    ...rejectUnknownFields,
    1: text('prefix'),
    2: optionalNested('configMapRef', source),
    3: optionalNested('secretRef', source),
  }),
  20: text('terminationMessagePolicy'),
  21: list('volumeDevices', named(text('devicePath'))),
  22: optionalNested('startupProbe', Probe),
  23: list('resizePolicy', { 1: text('resourceName'), 2: text('restartPolicy') }),
  24: optionalText('restartPolicy'),
}

const items = list('items', { 1: text('key'), 2: text('path'), 3: optionalInteger('mode') })
const files = list('items', { 1: text('path'), 2: fieldRef, 3: resourceFieldRef, 4: optionalInteger('mode') })
const defaultMode = optionalInteger('defaultMode')
const optional = optionalBool('optional')
const projectedObject: Message = { 1: reference, 2: items, 4: optional }
const typed: Message = { 1: optionalText('apiGroup'), 2: text('kind'), 3: text('name'), 4: optionalText('namespace') }
const Claim: Message = {
  1: texts('accessModes'),
  2: nested('resources', { 1: quantities('limits'), 2: quantities('requests') }),
  3: text('volumeName'),
  4: optionalNested('selector', LabelSelector),
  5: optionalText('storageClassName'),
  6: optionalText('volumeMode'),
  7: optionalNested('dataSource', typed),
  8: optionalNested('dataSourceRef', typed),
  9: optionalText('volumeAttributesClassName'),
}

const VolumeSource: Message = {
  ...rejectUnknownFields,
  1: optionalNested('hostPath', { 1: text('path'), 2: optionalText('type') }),
  2: optionalNested('emptyDir', { 1: text('medium'), 2: quantity('sizeLimit') }),
  6: optionalNested('secret', { 1: text('secretName'), 2: items, 3: defaultMode, 4: optional }),
  7: optionalNested('nfs', { 1: text('server'), 2: text('path'), 3: bool('readOnly') }),
  10: optionalNested('persistentVolumeClaim', { 1: text('claimName'), 2: bool('readOnly') }),
  16: optionalNested('downwardAPI', { 1: files, 2: defaultMode }),
  19: optionalNested('configMap', { 1: reference, 2: items, 3: defaultMode, 4: optional }),
  26: optionalNested('projected', {
    1: list('sources', {
      ...rejectUnknownFields,
      1: optionalNested('secret', projectedObject),
      2: optionalNested('downwardAPI', { 1: files }),
      3: optionalNested('configMap', projectedObject),
      4: optionalNested('serviceAccountToken', {
        1: text('audience'),
        2: optionalInteger('expirationSeconds'),
        3: text('path'),
      }),
    }),
    2: defaultMode,
  }),
  28: optionalNested('csi', {
    1: text('driver'),
    2: optionalBool('readOnly'),
    3: optionalText('fsType'),
    4: textMap('volumeAttributes'),
    5: optionalNested('nodePublishSecretRef', named()),
  }),
  29: optionalNested('ephemeral', {
    1: optionalNested('volumeClaimTemplate', { 1: nested('metadata', ObjectMeta), 2: nested('spec', Claim) }),
  }),
  30: optionalNested('image', { 1: text('reference'), 2: text('pullPolicy') }),
}

const Requirement: Message = { 1: text('key'), 2: text('operator'), 3: texts('values') }
const NodeTerm: Message = { 1: list('matchExpressions', Requirement), 2: list('matchFields', Requirement) }
const PodTerm: Message = {
  ...rejectUnknownFields,
  1: optionalNested('labelSelector', LabelSelector),
  2: texts('namespaces'),
  3: text('topologyKey'),
  4: optionalNested('namespaceSelector', LabelSelector),
  5: texts('matchLabelKeys'),
  6: texts('mismatchLabelKeys'),
}
const [REQUIRED, PREFERRED] = ['required', 'preferred'].map(
  (how) => `${how}DuringSchedulingIgnoredDuringExecution`,
) as [string, string]
const podTerms: Message = {
  1: list(REQUIRED, PodTerm),
  2: list(PREFERRED, { 1: integer('weight'), 2: nested('podAffinityTerm', PodTerm) }),
}
const Affinity: Message = {
  ...rejectUnknownFields,
  1: optionalNested('nodeAffinity', {
    1: optionalNested(REQUIRED, { 1: list('nodeSelectorTerms', NodeTerm) }),
    2: list(PREFERRED, { 1: integer('weight'), 2: nested('preference', NodeTerm) }),
  }),
  2: optionalNested('podAffinity', podTerms),
  3: optionalNested('podAntiAffinity', podTerms),
}
const SpreadConstraint: Message = {
  ...rejectUnknownFields,
  1: integer('maxSkew'),
  2: text('topologyKey'),
  3: text('whenUnsatisfiable'),
  4: optionalNested('labelSelector', LabelSelector),
  5: optionalInteger('minDomains'),
  6: optionalText('nodeAffinityPolicy'),
  7: optionalText('nodeTaintsPolicy'),
  8: texts('matchLabelKeys'),
}
const Toleration: Message = {
  ...rejectUnknownFields,
  1: text('key'),
  2: text('operator'),
  3: text('value'),
  4: text('effect'),
  5: optionalInteger('tolerationSeconds'),
}

const PodSpec: Message = {
  ...rejectUnknownFields,
  1: list('volumes', named(inline(VolumeSource))),
  2: list('containers', Container),
  3: text('restartPolicy'),
  4: optionalInteger('terminationGracePeriodSeconds'),
  5: optionalInteger('activeDeadlineSeconds'),
  6: text('dnsPolicy'),
  7: textMap('nodeSelector'),
  8: text('serviceAccountName'),
  9: text('serviceAccount'),
  10: text('nodeName'),
  11: bool('hostNetwork'),
  12: bool('hostPID'),
  13: bool('hostIPC'),
  14: optionalNested('securityContext', PodSecurity),
  15: list('imagePullSecrets', named()),
  16: text('hostname'),
  17: text('subdomain'),
  18: optionalNested('affinity', Affinity),
  19: text('schedulerName'),
  20: list('initContainers', Container),
  21: optionalBool('automountServiceAccountToken'),
  22: list('tolerations', Toleration),
  23: list('hostAliases', { 1: text('ip'), 2: texts('hostnames') }),
  24: text('priorityClassName'),
  25: optionalInteger('priority'),
  26: optionalNested('dnsConfig', {
    1: texts('nameservers'),
    2: texts('searches'),
    3: list('options', named(optionalText('value'))),
  }),
  27: optionalBool('shareProcessNamespace'),
  28: list('readinessGates', { 1: text('conditionType') }),
  29: optionalText('runtimeClassName'),
  30: optionalBool('enableServiceLinks'),
  31: optionalText('preemptionPolicy'),
  32: quantities('overhead'),
  33: list('topologySpreadConstraints', SpreadConstraint),
  34: list('ephemeralContainers', { 1: inline(Container), 2: text('targetContainerName') }),
  35: optionalBool('setHostnameAsFQDN'),
  36: optionalNested('os', named()),
  37: optionalBool('hostUsers'),
  38: list('schedulingGates', named()),
  39: list('resourceClaims', {
    1: text('name'),
    3: optionalText('resourceClaimName'),
    4: optionalText('resourceClaimTemplateName'),
  }),
}

export const PodTemplate: Message = { 1: nested('metadata', ObjectMeta), 2: nested('spec', PodSpec) }
/** The status is ignored. */
export const Pod = object({ 2: nested('spec', PodSpec) })
