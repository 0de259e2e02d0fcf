/** Messages of k8s.io.apimachinery.pkg.apis.meta.v1. */
import {
  bool,
  bytes,
  bytesMap,
  integer,
  intOrString,
  list,
  type Message,
  messageMap,
  nested,
  optionalBool,
  optionalInteger,
  optionalIntOrString,
  optionalNested,
  optionalText,
  text,
  textMap,
  texts,
  time,
} from './message.ts'

const OwnerReference: Message = {
  1: text('kind'),
  3: text('name'),
  4: text('uid'),
  5: text('apiVersion'),
  6: optionalBool('controller'),
  7: optionalBool('blockOwnerDeletion'),
}

/** managedFields (17) is maintained by the server and is not decoded. */
export const ObjectMeta: Message = {
  1: text('name'),
  2: text('generateName'),
  3: text('namespace'),
  4: text('selfLink'),
  5: text('uid'),
  6: text('resourceVersion'),
  7: integer('generation'),
  8: time('creationTimestamp'),
  9: time('deletionTimestamp'),
  10: optionalInteger('deletionGracePeriodSeconds'),
  11: textMap('labels'),
  12: textMap('annotations'),
  13: list('ownerReferences', OwnerReference),
  14: texts('finalizers'),
}

const Requirement: Message = { 1: text('key'), 2: text('operator'), 3: texts('values') }
export const LabelSelector: Message = { 1: textMap('matchLabels'), 2: list('matchExpressions', Requirement) }

export const Condition: Message = {
  1: text('type'),
  2: text('status'),
  3: integer('observedGeneration'),
  4: time('lastTransitionTime'),
  5: text('reason'),
  6: text('message'),
}

const Preconditions: Message = { 1: optionalText('uid'), 2: optionalText('resourceVersion') }

export const DeleteOptions: Message = {
  1: optionalInteger('gracePeriodSeconds'),
  2: optionalNested('preconditions', Preconditions),
  3: optionalBool('orphanDependents'),
  4: optionalText('propagationPolicy'),
  5: texts('dryRun'),
  6: bool('ignoreStoreReadErrorWithClusterBreakingPotential'),
}

/** A message with metadata as field 1. */
export const object = (fields: Message): Message => ({ 1: nested('metadata', ObjectMeta), ...fields })

const LocalObjectReference: Message = { 1: text('name') }
const ObjectReference: Message = {
  1: text('kind'),
  2: text('namespace'),
  3: text('name'),
  4: text('uid'),
  5: text('apiVersion'),
  6: text('resourceVersion'),
  7: text('fieldPath'),
}

export const Namespace = object({
  2: nested('spec', { 1: texts('finalizers') }),
  3: nested('status', { 1: text('phase') }),
})

export const ConfigMap = object({ 2: textMap('data'), 3: bytesMap('binaryData'), 4: optionalBool('immutable') })

export const Secret = object({
  2: bytesMap('data'),
  3: text('type'),
  4: textMap('stringData'),
  5: optionalBool('immutable'),
})

export const ServiceAccount = object({
  2: list('secrets', ObjectReference),
  3: list('imagePullSecrets', LocalObjectReference),
  4: optionalBool('automountServiceAccountToken'),
})

const ServicePort: Message = {
  1: text('name'),
  2: text('protocol'),
  3: integer('port'),
  4: intOrString('targetPort'),
  5: integer('nodePort'),
  6: optionalText('appProtocol'),
}

const SessionAffinity: Message = { 1: optionalNested('clientIP', { 1: optionalInteger('timeoutSeconds') }) }

const ServiceSpec: Message = {
  1: list('ports', ServicePort),
  2: textMap('selector'),
  3: text('clusterIP'),
  4: text('type'),
  5: texts('externalIPs'),
  7: text('sessionAffinity'),
  8: text('loadBalancerIP'),
  9: texts('loadBalancerSourceRanges'),
  10: text('externalName'),
  11: text('externalTrafficPolicy'),
  12: integer('healthCheckNodePort'),
  13: bool('publishNotReadyAddresses'),
  14: optionalNested('sessionAffinityConfig', SessionAffinity),
  17: optionalText('ipFamilyPolicy'),
  18: texts('clusterIPs'),
  19: texts('ipFamilies'),
  20: optionalBool('allocateLoadBalancerNodePorts'),
  21: optionalText('loadBalancerClass'),
  22: optionalText('internalTrafficPolicy'),
  23: optionalText('trafficDistribution'),
}

const Ingress: Message = { 1: text('ip'), 2: text('hostname'), 3: optionalText('ipMode') }

export const Service = object({
  2: nested('spec', ServiceSpec),
  3: nested('status', { 1: nested('loadBalancer', { 1: list('ingress', Ingress) }), 2: list('conditions', Condition) }),
})

const PolicyRule: Message = {
  1: texts('verbs'),
  2: texts('apiGroups'),
  3: texts('resources'),
  4: texts('resourceNames'),
  5: texts('nonResourceURLs'),
}
const Subject: Message = { 1: text('kind'), 2: text('apiGroup'), 3: text('name'), 4: text('namespace') }
const RoleRef: Message = { 1: text('apiGroup'), 2: text('kind'), 3: text('name') }

export const Role = object({ 2: list('rules', PolicyRule) })
export const ClusterRole = object({
  2: list('rules', PolicyRule),
  3: optionalNested('aggregationRule', { 1: list('clusterRoleSelectors', LabelSelector) }),
})
/** Both RoleBinding and ClusterRoleBinding. */
export const Binding = object({ 2: list('subjects', Subject), 3: nested('roleRef', RoleRef) })

const ResourceAttributes: Message = {
  1: text('namespace'),
  2: text('verb'),
  3: text('group'),
  4: text('version'),
  5: text('resource'),
  6: text('subresource'),
  7: text('name'),
}
const NonResourceAttributes: Message = { 1: text('path'), 2: text('verb') }

export const SelfSubjectAccessReview = object({
  2: nested('spec', {
    1: optionalNested('resourceAttributes', ResourceAttributes),
    2: optionalNested('nonResourceAttributes', NonResourceAttributes),
  }),
  3: nested('status', { 1: bool('allowed'), 2: text('reason'), 3: text('evaluationError'), 4: bool('denied') }),
})
export const SelfSubjectRulesReview = object({ 2: nested('spec', { 1: text('namespace') }) })
export const SelfSubjectReview = object({})

const BoundObjectReference: Message = { 1: text('kind'), 2: text('apiVersion'), 3: text('name'), 4: text('uid') }
export const TokenRequest = object({
  2: nested('spec', {
    1: texts('audiences'),
    3: optionalNested('boundObjectRef', BoundObjectReference),
    4: optionalInteger('expirationSeconds'),
  }),
})

const SigningCondition: Message = {
  1: text('type'),
  2: text('reason'),
  3: text('message'),
  4: time('lastUpdateTime'),
  5: time('lastTransitionTime'),
  6: text('status'),
}
export const CertificateSigningRequest = object({
  2: nested('spec', {
    1: bytes('request'),
    2: text('username'),
    3: text('uid'),
    4: texts('groups'),
    5: texts('usages'),
    6: messageMap('extra', { 1: texts('items') }, 'items'),
    7: text('signerName'),
    8: optionalInteger('expirationSeconds'),
  }),
  3: nested('status', { 1: list('conditions', SigningCondition), 2: bytes('certificate') }),
})

export const PodDisruptionBudget = object({
  2: nested('spec', {
    1: optionalIntOrString('minAvailable'),
    2: optionalNested('selector', LabelSelector),
    3: optionalIntOrString('maxUnavailable'),
    4: optionalText('unhealthyPodEvictionPolicy'),
  }),
  3: nested('status', {
    1: integer('observedGeneration'),
    3: integer('disruptionsAllowed'),
    4: integer('currentHealthy'),
    5: integer('desiredHealthy'),
    6: integer('expectedPods'),
    7: list('conditions', Condition),
  }),
})

export const Eviction = object({ 2: optionalNested('deleteOptions', DeleteOptions) })
