/** The TokenRequest API (`kubectl create token`). Tokens are not stored. */
import * as z from 'zod'
import { machineOf } from '../../../crds/access/identity.ts'
import { Node, Pod, Secret, ServiceAccount } from '../../../crds/index.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { admitPayload } from '../../admission/unstored-requests.ts'
import { API_AUDIENCE, type KubernetesClaim, type ObjectId } from '../../auth/account-tokens.ts'
import { objectOf } from '../../registry/entry.ts'
import { badRequest, conflict, forbidden, invalidKind, invalidValue } from '../../registry/errors.ts'
import { timestamp } from '../../registry/prepare.ts'
import type { Registry } from '../../registry/registry.ts'
import { decodeBody, mediaTypeOf } from '../body.ts'
import { authorOf, type Call, objectRefOf } from '../call.ts'
import { sendBytes } from '../reply.ts'

const GROUP = 'authentication.k8s.io'
const API_VERSION = `${GROUP}/v1`
const KIND = 'TokenRequest'
const DEFAULT_SECONDS = 3_600
const SHORTEST_SECONDS = 600
const LONGEST_SECONDS = 2 ** 32

const text = z
  .string()
  .nullish()
  .transform((value) => value ?? '')

const BoundObject = z.object({ kind: text, apiVersion: text, name: text, uid: text })

const Body = z.object({
  apiVersion: z.literal(API_VERSION).nullish(),
  kind: z.literal(KIND).nullish(),
  metadata: z.object({ name: text, namespace: text }).nullish(),
  spec: z
    .object({
      audiences: z.array(z.string()).nullish(),
      expirationSeconds: z.int().nullish(),
      boundObjectRef: BoundObject.nullish(),
    })
    .nullish(),
})

/** `POST serviceaccounts/NAME/token`. */
export async function createToken(call: Call): Promise<void> {
  const { registry, accountTokens, request, guard, reply } = call
  const { value } = await decodeBody(request.body, mediaTypeOf(request.headers['content-type']), KIND)
  const { metadata, spec } = parseBody(value)
  const account = objectOf(registry.get(objectRefOf(call)))
  guard?.(account)
  const { name, namespace = '', uid = '' } = account.metadata
  const seconds = spec?.expirationSeconds ?? DEFAULT_SECONDS
  checkRequest({ name, namespace }, metadata ?? { name: '', namespace: '' }, seconds)
  const audiences = spec?.audiences?.length ? spec.audiences : [API_AUDIENCE]
  const bound = spec?.boundObjectRef ?? undefined
  const { identity } = call.access.caller(request.raw)
  const machine = machineOf(identity)
  if (machine !== undefined) requireOwnPod(registry, account, bound, machine)
  const holder = {
    namespace,
    serviceaccount: { name, uid },
    requester: identity.heldBy,
    ...(bound && boundTo(registry, account, bound)),
  }
  const review = {
    apiVersion: API_VERSION,
    kind: KIND,
    metadata: { name, namespace },
    spec: { ...spec, audiences, expirationSeconds: seconds },
  }
  await admitPayload(registry, call.target, review, { author: authorOf(call) })
  const issuedMs = Date.now()
  const token = await accountTokens.sign(holder, { audiences, issuedMs, seconds })
  const answer = {
    kind: KIND,
    apiVersion: API_VERSION,
    metadata: { name, namespace, creationTimestamp: timestamp(new Date(issuedMs)) },
    spec: { audiences, expirationSeconds: seconds, ...(bound && { boundObjectRef: bound }) },
    status: { token, expirationTimestamp: timestamp(new Date(issuedMs + seconds * 1000)) },
  }
  sendBytes(reply, 201, JSON.stringify(answer))
}

function parseBody(value: unknown): z.output<typeof Body> {
  const { success, data, error } = Body.safeParse(value)
  if (success) return data
  const [issue] = error.issues
  const why = `${issue?.path.join('.')}: ${issue?.message}`
  throw badRequest(`the object provided is unrecognized (must be of type ${KIND}): ${why}`)
}

interface Names {
  readonly name: string
  readonly namespace: string
}

/** Throws 422 with kube-apiserver's messages. */
function checkRequest(account: Names, submitted: Names, seconds: number): void {
  const refuse = (field: string, value: unknown, why: string) => {
    throw invalidKind(GROUP, KIND, [invalidValue(field, value, why)])
  }
  for (const field of ['name', 'namespace'] as const)
    if (submitted[field] !== '' && submitted[field] !== account[field])
      refuse(`metadata.${field}`, submitted[field], `must match the service account ${field} if specified`)
  if (seconds < SHORTEST_SECONDS)
    refuse('spec.expirationSeconds', seconds, 'may not specify a duration less than 10 minutes')
  if (seconds > LONGEST_SECONDS)
    refuse('spec.expirationSeconds', seconds, 'may not specify a duration larger than 2^32 seconds')
}

/** A machine may request tokens only for its own pods. Throws 403 with the messages of Kubernetes' NodeRestriction. */
function requireOwnPod(
  registry: Registry,
  { metadata: { name, namespace } }: ApiObject,
  bound: z.output<typeof BoundObject> | undefined,
  machine: string,
): void {
  const refuse = (why: string) =>
    forbidden(`serviceaccounts ${JSON.stringify(name)} is forbidden: ${why}`, ServiceAccount as Kind, name)
  if (bound?.kind !== 'Pod') throw refuse('node requested token not bound to a pod')
  const pod = registry.find({ kind: Pod as Kind, namespace, name: bound.name })
  const { nodeName } = (pod && (objectOf(pod).spec as { nodeName?: string })) ?? {}
  if (nodeName !== machine) throw refuse('node requested token bound to a pod scheduled on a different node')
}

/** Resolves the object that the token is bound to. Throws 400, 404 or 409. */
function boundTo(
  registry: Registry,
  { metadata: { name: account, namespace } }: ApiObject,
  { kind: type, apiVersion, name, uid: wanted }: z.output<typeof BoundObject>,
): Pick<KubernetesClaim, 'pod' | 'secret' | 'node'> {
  const kind = (apiVersion === 'v1' && { Pod, Secret, Node }[type]) as Kind | undefined | false
  if (!kind) throw badRequest(`cannot bind token to object of type ${apiVersion}, Kind=${type}`)
  const object = objectOf(registry.get({ kind, namespace: type === 'Node' ? undefined : namespace, name }))
  const { serviceAccountName, nodeName } = (object.spec ?? {}) as { serviceAccountName?: string; nodeName?: string }
  if (type === 'Pod' && (serviceAccountName || 'default') !== account)
    throw badRequest(
      `cannot bind token for serviceaccount "${account}" to pod running with different serviceaccount name.`,
    )
  const { uid = '' } = object.metadata
  if (wanted !== '' && wanted !== uid)
    throw conflict(
      kind,
      name,
      `the UID in the bound object reference (${wanted}) does not match the UID in record. The object might have been deleted and then recreated`,
    )
  if (type === 'Pod') return { pod: { name, uid }, ...(nodeName && { node: identifyNode(registry, nodeName) }) }
  return type === 'Node' ? { node: { name, uid } } : { secret: { name, uid } }
}

/** The UID is empty if the node does not exist. */
function identifyNode(registry: Registry, name: string): ObjectId {
  const entry = registry.find({ kind: Node as Kind, namespace: undefined, name })
  return { name, uid: (entry && objectOf(entry).metadata.uid) ?? '' }
}
