/** The access and token review APIs. Reviews are not stored, so they appear in discovery but have no kind in crds/. */
import type { IncomingMessage } from 'node:http'
import type { FastifyInstance } from 'fastify'
import * as z from 'zod'
import type { Identity } from '../../../crds/access/identity.ts'
import type { PolicyRule } from '../../../lib/domain/rbac/policy.ts'
import { isJwt } from '../../auth/account-tokens.ts'
import { type Attributes, forbiddenMessage, type ResourceAttributes } from '../../auth/authorize.ts'
import type { Authorizer } from '../../auth/rbac/authorizer.ts'
import { badRequest, invalidKind, methodNotAllowed, StatusError } from '../../registry/errors.ts'
import { decodeBody, mediaTypeOf } from '../body.ts'
import type { Access } from '../filters/access.ts'
import { mediaRanges, notAcceptable, sendBytes } from '../reply.ts'
import type { Caller } from '../request.ts'
import { authorizeUnrouted } from '../server/not-found.ts'
import { addRoute } from '../server/route.ts'

/** Evaluates the review in a request body and returns it with its status. */
type Review = (body: unknown) => Promise<object>

export async function reviewRoutes(app: FastifyInstance, { access }: { readonly access: Access }) {
  for (const { group, plural, scope } of REVIEW_KINDS)
    addRoute(app, {
      method: 'ALL',
      url: `/apis/${group}/v1/${scope === 'Namespaced' ? 'namespaces/:namespace/' : ''}${plural}`,
      authorize: (request) => planReview(access, request.path, request.raw) ?? authorizeUnrouted(access, request),
      serve: async ({ body }, reply, review) =>
        review ? sendBytes(reply, 201, JSON.stringify(await review(body))) : reply.callNotFound(),
    })
}

const PATH = /^\/apis\/(authorization\.k8s\.io|authentication\.k8s\.io)\/v1(?:\/namespaces\/([^/]+))?\/([a-z]+)$/

/** Authorizes a review request. Returns undefined if `path` names no review. Throws 401, 403, 405 or 406. */
export function planReview(access: Access, path: string, request: IncomingMessage): Review | undefined {
  const [, group, namespace, plural] = PATH.exec(path) ?? []
  const kind = REVIEW_KINDS.find((one) => one.group === group && one.plural === plural)
  if (kind === undefined || (namespace !== undefined) !== (kind.scope === 'Namespaced')) return undefined
  if (request.method !== 'POST') throw methodNotAllowed()
  const caller = access.authorizeVirtual(request, {
    verb: 'create',
    group: kind.group,
    resource: kind.plural,
    namespace,
  })
  requireObjectForm(request.headers.accept)
  return async (bytes) => {
    const { value } = await decodeBody(bytes, mediaTypeOf(request.headers['content-type']), kind.kind)
    const body = parseBody(kind, value)
    const status = await REVIEW_HANDLERS[kind.kind]({ access, caller, spec: body.spec ?? {}, namespace })
    const { metadata = {} } = body
    const { spec } = value as { spec?: Record<string, unknown> }
    const meta = { ...metadata, creationTimestamp: null, ...(namespace !== undefined && { namespace }) }
    return { kind: kind.kind, apiVersion: `${kind.group}/v1`, metadata: meta, ...(spec && { spec }), status }
  }
}

/** A review has no Table or metadata form. Throws 406 if the client accepts nothing else. */
function requireObjectForm(accept: string | undefined): void {
  if (!accept?.includes('as=')) return
  const ranges = mediaRanges(accept)
  if (ranges.every(({ parameters }) => parameters.some((one) => one.startsWith('as=')))) throw notAcceptable()
}

interface ReviewRequest {
  readonly access: Pick<Access, 'authorizer' | 'authenticateToken'>
  readonly caller: Caller
  readonly spec: Spec
  readonly namespace: string | undefined
}

const text = z
  .string()
  .nullish()
  .transform((value) => value ?? undefined)
const texts = z
  .array(z.string())
  .nullish()
  .transform((value) => value ?? [])

const ResourceAttributesSchema = z.object({
  namespace: text,
  verb: text,
  group: text,
  version: text,
  resource: text,
  subresource: text,
  name: text,
})

const Spec = z.object({
  resourceAttributes: ResourceAttributesSchema.nullish(),
  nonResourceAttributes: z.object({ path: text, verb: text }).nullish(),
  user: text,
  groups: texts,
  uid: text,
  extra: z.record(z.string(), z.array(z.string())).nullish(),
  namespace: text,
  token: text,
  audiences: texts,
})
type Spec = Partial<z.output<typeof Spec>>

const Body = z.looseObject({
  apiVersion: text,
  kind: text,
  metadata: z
    .record(z.string(), z.unknown())
    .nullish()
    .transform((value) => value ?? undefined),
  spec: Spec.nullish(),
})

function parseBody({ kind, group }: ReviewKind, value: unknown): z.output<typeof Body> {
  const { success, data, error } = Body.safeParse(value)
  if (!success) {
    const [issue] = error.issues
    throw badRequest(
      `the object provided is unrecognized (must be of type ${kind}): ${issue?.path.join('.')}: ${issue?.message}`,
    )
  }
  const { apiVersion = `${group}/v1`, kind: type = kind } = data
  if (type === kind && apiVersion === `${group}/v1`) return data
  throw badRequest(
    `the API version in the data (${apiVersion}, Kind=${type}) does not match the expected API version (${group}/v1, Kind=${kind})`,
  )
}

type ReviewStatus = Record<string, unknown>

const REVIEW_HANDLERS: Readonly<
  Record<ReviewKind['kind'], (reviewRequest: ReviewRequest) => ReviewStatus | Promise<ReviewStatus>>
> = {
  SelfSubjectAccessReview: ({ access: { authorizer }, caller, spec }) =>
    decide(authorizer, caller.identity, attributesOf(spec, 'SelfSubjectAccessReview')),
  SubjectAccessReview: ({ access: { authorizer }, spec }) =>
    decide(authorizer, subjectOf(spec, 'SubjectAccessReview'), attributesOf(spec, 'SubjectAccessReview')),
  LocalSubjectAccessReview: ({ access: { authorizer }, spec, namespace }) => {
    const type = 'LocalSubjectAccessReview'
    if (spec.nonResourceAttributes) {
      const { path = '', verb = '' } = spec.nonResourceAttributes
      const value = JSON.stringify({ Path: path, Verb: verb })
      throw invalidSpec(type, 'nonResourceAttributes', `Invalid value: ${value}: disallowed on this kind of request`)
    }
    if (spec.resourceAttributes && spec.resourceAttributes.namespace !== namespace)
      throw invalidSpec(type, 'resourceAttributes.namespace', 'Invalid value: must match metadata.namespace')
    return decide(authorizer, subjectOf(spec, type), attributesOf(spec, type))
  },
  SelfSubjectRulesReview: ({ access: { authorizer }, caller, spec }) => {
    if (!spec.namespace) throw badRequest('no namespace on request')
    return rulesOf(authorizer, caller.identity, spec.namespace)
  },
  SelfSubjectReview: ({ caller: { identity } }) => ({ userInfo: userInfo(identity) }),
  TokenReview: async ({ access, spec: { token, audiences: requested = [] } }) => {
    if (!token) throw badRequest('token is required for TokenReview in authentication')
    try {
      const { identity, audiences } = await access.authenticateToken(
        token,
        requested.length > 0 ? requested : undefined,
      )
      return { authenticated: true, user: userInfo(identity), ...(audiences && { audiences }) }
    } catch (error) {
      if (!(error instanceof StatusError)) throw error
      const others = isJwt(token) ? '' : '; client certificates are also accepted'
      return { authenticated: false, user: {}, error: error.message + others }
    }
  },
}

function decide(authorizer: Authorizer, identity: Identity, attributes: Attributes): Record<string, unknown> {
  const { allowed, reason } = authorizer.decide(identity, attributes)
  if (allowed) return { allowed, ...(reason !== '' && { reason }) }
  // Keep only the part of the 403 message that names missing roles.
  const why = reason.slice(forbiddenMessage(identity, attributes).length).replace(/^: /, '')
  return { allowed, ...(why !== '' && { reason: why }) }
}

function attributesOf({ resourceAttributes, nonResourceAttributes }: Spec, type: string): Attributes {
  if (resourceAttributes && nonResourceAttributes)
    throw invalidSpec(
      type,
      'nonResourceAttributes',
      'Invalid value: cannot be specified in combination with resourceAttributes',
    )
  if (nonResourceAttributes) return { verb: nonResourceAttributes.verb ?? '', path: nonResourceAttributes.path ?? '' }
  if (!resourceAttributes)
    throw invalidSpec(
      type,
      'resourceAttributes',
      'Invalid value: "null": exactly one of nonResourceAttributes or resourceAttributes must be specified',
    )
  const { verb = '', group = '', resource = '', subresource, namespace, name } = resourceAttributes
  return { verb, group, resource, subresource, namespace, name } satisfies ResourceAttributes
}

function subjectOf({ user = '', groups = [], uid, extra }: Spec, type: string): Identity {
  if (user === '' && groups.length === 0)
    throw invalidSpec(type, 'user', 'Invalid value: "": at least one of user or group must be specified')
  return { user, groups, ...(uid && { uid }), ...(extra && { extra }) }
}

function invalidSpec(type: string, field: string, message: string) {
  const path = `spec.${field}`
  return invalidKind('authorization.k8s.io', type, [{ reason: 'FieldValueInvalid', message, field: path }])
}

const DEPENDS = 'some permissions of this user depend on the object'

function rulesOf(authorizer: Authorizer, identity: Identity, namespace: string): Record<string, unknown> {
  const { rules, incomplete, missing } = authorizer.rulesFor(identity, namespace)
  const error = incomplete ? [DEPENDS, missing].filter(Boolean).join(', ') : missing
  return {
    resourceRules: rules.filter(({ resources }) => (resources?.length ?? 0) > 0).map(resourceRule),
    nonResourceRules: rules.flatMap(({ verbs, nonResourceURLs = [] }) =>
      nonResourceURLs.length > 0 ? [{ verbs, nonResourceURLs }] : [],
    ),
    incomplete,
    ...(error !== '' && { evaluationError: error }),
  }
}

function resourceRule({ verbs, apiGroups = [], resources = [], resourceNames = [] }: PolicyRule) {
  return { verbs, apiGroups, resources, ...(resourceNames.length > 0 && { resourceNames }) }
}

function userInfo({ user, groups, uid, extra }: Identity): Record<string, unknown> {
  return { username: user, ...(uid && { uid }), groups, ...(extra && { extra }) }
}

const AUTHORIZATION = 'authorization.k8s.io'
const AUTHENTICATION = 'authentication.k8s.io'

const REVIEWS = [
  { group: AUTHENTICATION, kind: 'SelfSubjectReview', plural: 'selfsubjectreviews', scope: 'Cluster' },
  { group: AUTHENTICATION, kind: 'TokenReview', plural: 'tokenreviews', scope: 'Cluster' },
  { group: AUTHORIZATION, kind: 'LocalSubjectAccessReview', plural: 'localsubjectaccessreviews', scope: 'Namespaced' },
  { group: AUTHORIZATION, kind: 'SelfSubjectAccessReview', plural: 'selfsubjectaccessreviews', scope: 'Cluster' },
  { group: AUTHORIZATION, kind: 'SelfSubjectRulesReview', plural: 'selfsubjectrulesreviews', scope: 'Cluster' },
  { group: AUTHORIZATION, kind: 'SubjectAccessReview', plural: 'subjectaccessreviews', scope: 'Cluster' },
] as const

const VERBS = ['create'] as const

export const REVIEW_KINDS = REVIEWS.map((review) => ({
  ...review,
  version: 'v1',
  singular: review.kind.toLowerCase(),
  shortNames: [],
  categories: [],
  verbs: VERBS,
  subresources: [],
}))

type ReviewKind = (typeof REVIEW_KINDS)[number]
