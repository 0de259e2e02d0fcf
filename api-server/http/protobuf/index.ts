/**
 * Decodes the protobuf request bodies that Go clients send for built-in kinds, as in `kubectl create …` and `kubectl
 * auth …`, to their JSON form. The envelope is `"k8s\0" { 1: { 1: apiVersion, 2: kind }, 2: object, 3: encoding, 4:
 * content type }`.
 */
import { StatusError } from '../../registry/errors.ts'
import { decodeMessage, type Json, type Message, malformed, nested, newBudget, readFields, text } from './message.ts'
import {
  Binding,
  CertificateSigningRequest,
  ClusterRole,
  ConfigMap,
  DeleteOptions,
  Eviction,
  Namespace,
  PodDisruptionBudget,
  Role,
  Secret,
  SelfSubjectAccessReview,
  SelfSubjectReview,
  SelfSubjectRulesReview,
  Service,
  ServiceAccount,
  TokenRequest,
} from './objects.ts'
import { Pod } from './pod.ts'
import {
  CronJob,
  Deployment,
  HorizontalPodAutoscaler,
  Ingress,
  Job,
  PriorityClass,
  ResourceQuota,
} from './workloads.ts'

export const PROTOBUF = 'application/vnd.kubernetes.protobuf'

const MAGIC = Buffer.from('k8s\0')
const RBAC = 'rbac.authorization.k8s.io/v1'

const MESSAGES: ReadonlyMap<string, Message> = new Map([
  ['v1 Namespace', Namespace],
  ['v1 ConfigMap', ConfigMap],
  ['v1 Secret', Secret],
  ['v1 ServiceAccount', ServiceAccount],
  ['v1 Service', Service],
  ['v1 Pod', Pod],
  ['v1 DeleteOptions', DeleteOptions],
  [`${RBAC} Role`, Role],
  [`${RBAC} ClusterRole`, ClusterRole],
  [`${RBAC} RoleBinding`, Binding],
  [`${RBAC} ClusterRoleBinding`, Binding],
  ['v1 ResourceQuota', ResourceQuota],
  ['apps/v1 Deployment', Deployment],
  ['batch/v1 Job', Job],
  ['batch/v1 CronJob', CronJob],
  ['networking.k8s.io/v1 Ingress', Ingress],
  ['scheduling.k8s.io/v1 PriorityClass', PriorityClass],
  ['autoscaling/v1 HorizontalPodAutoscaler', HorizontalPodAutoscaler],
  ['certificates.k8s.io/v1 CertificateSigningRequest', CertificateSigningRequest],
  ['policy/v1 PodDisruptionBudget', PodDisruptionBudget],
  ['policy/v1 Eviction', Eviction],
  ['authorization.k8s.io/v1 SelfSubjectAccessReview', SelfSubjectAccessReview],
  ['authorization.k8s.io/v1 SelfSubjectRulesReview', SelfSubjectRulesReview],
  ['authentication.k8s.io/v1 SelfSubjectReview', SelfSubjectReview],
  ['authentication.k8s.io/v1 TokenRequest', TokenRequest],
])

const JSON_WORKAROUND = 'send JSON, for example with kubectl create … --dry-run=client -o yaml | kubectl apply -f -'

interface Envelope {
  readonly apiVersion: string
  readonly kind: string
  readonly content: Uint8Array
}

/** Returns the object with its apiVersion and kind. Throws 400 for a malformed body and 415 for an unsupported kind. */
export function decodeProtobuf(body: Uint8Array, maxValues?: number): Json {
  const { apiVersion, kind, content } = openEnvelope(body)
  const message = MESSAGES.get(`${apiVersion} ${kind}`)
  if (message === undefined)
    throw refuse(`${nameOf({ apiVersion, kind })} cannot be read as protobuf here: ${JSON_WORKAROUND}`)
  return { apiVersion, kind, ...decodeMessage(message, content, newBudget(maxValues)) }
}

/** The error for a body sent to a path that is not served. It names the body's kind. */
export function refuseProtobuf(body: Uint8Array): StatusError {
  return refuse(`${nameOf(openEnvelope(body))} is not a kind that this server serves`)
}

function openEnvelope(body: Uint8Array): Envelope {
  if (!MAGIC.equals(body.subarray(0, MAGIC.length))) throw malformed('it does not begin with "k8s\\0"')
  const budget = newBudget()
  const envelope: Json = {}
  let content: Uint8Array = new Uint8Array()
  const type = nested('type', { 1: text('apiVersion'), 2: text('kind') })
  const encoding = text('encoding')
  readFields(body.subarray(MAGIC.length), budget, (field, raw) => {
    if (field === 1) type(envelope, raw, budget)
    else if (field === 2 && typeof raw !== 'bigint') content = raw
    else if (field === 3) encoding(envelope, raw, budget)
  })
  const { apiVersion = '', kind = '' } = (envelope.type ?? {}) as { apiVersion?: string; kind?: string }
  if (apiVersion === '' || kind === '') throw malformed('apiVersion or kind is missing')
  if (envelope.encoding !== undefined) throw malformed(`an object encoded as ${JSON.stringify(envelope.encoding)}`)
  return { apiVersion, kind, content }
}

/** Names come from the untrusted body. */
const MAX_SHOWN_LENGTH = 100

function nameOf({ apiVersion, kind }: Pick<Envelope, 'apiVersion' | 'kind'>): string {
  return `${kind} (${apiVersion})`.slice(0, MAX_SHOWN_LENGTH)
}

function refuse(why: string): StatusError {
  return new StatusError(415, 'UnsupportedMediaType', why)
}
