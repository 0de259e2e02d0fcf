/** `/flotilla.dev/diagnosis`: open to every authenticated user, because the report covers only what the caller may read. */

import type { FastifyInstance, FastifyRequest } from 'fastify'
import * as z from 'zod'
import type { Identity } from '../../../crds/access/identity.ts'
import { Machine } from '../../../crds/index.ts'
import { Ingress } from '../../../crds/kubernetes/network.ts'
import { sortByUrgency } from '../../../lib/domain/diagnosis/availability.ts'
import {
  DIAGNOSIS_PATH,
  MAX_QUERIED_OBJECTS,
  type Notice,
  type ObjectQuery,
  type ObjectReport,
} from '../../../lib/domain/diagnosis/report.ts'
import packageFile from '../../../package.json' with { type: 'json' }
import type { Attributes } from '../../auth/authorize.ts'
import type { DiagnosisService, Permissions } from '../../diagnosis/diagnosis-service.ts'
import {
  explainServerErrors,
  type FindFailingIngresses,
  toServerErrorNotice,
} from '../../diagnosis/server-error-notice.ts'
import { badRequest, methodNotAllowed } from '../../registry/errors.ts'
import { decodeBody } from '../body.ts'
import { type Access, requireUser } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

const Name = z.string().max(512)
const Query = z.object({
  objects: z
    .array(z.object({ kind: Name, group: Name.optional(), namespace: Name.optional(), name: Name.min(1) }))
    .max(MAX_QUERIED_OBJECTS),
  detailed: z.boolean().optional(),
  startup: z.boolean().optional(),
  attempts: z
    .array(z.object({ machine: Name, address: Name, port: z.int(), answer: z.enum(['open', 'refused', 'silent']) }))
    .max(1_000)
    .optional(),
})

interface DiagnosisOptions {
  readonly access: Access
  readonly diagnosis: DiagnosisService
  readonly findNotices: () => Promise<readonly Notice[]>
  readonly findFailingIngresses: FindFailingIngresses
}

export async function diagnosisRoutes(app: FastifyInstance, { access, ...sources }: DiagnosisOptions) {
  addRoute(app, {
    method: 'ALL',
    url: DIAGNOSIS_PATH,
    authorize: ({ raw, method }) => {
      const identity = requireUser(access, raw)
      if (method !== 'GET' && method !== 'POST') throw methodNotAllowed()
      return permissionsOf(identity, access)
    },
    serve: async (request, reply, permissions) => {
      const report =
        request.method === 'POST'
          ? await reportObjects(sources, permissions, await readQuery(request))
          : await reportFleet(sources, permissions, request.record.query)
      sendBytes(reply, 200, JSON.stringify(report), { 'cache-control': 'no-store' })
    },
  })
}

export function permissionsOf(identity: Identity, { authorizer }: Access): Permissions {
  const isAllowed = (attributes: Attributes): boolean => {
    const decision = authorizer.decide(identity, attributes)
    return decision.allowed && decision.condition === undefined
  }
  return {
    canRead: ({ group, plural }, namespace, name) =>
      isAllowed({ verb: name === undefined ? 'list' : 'get', group, resource: plural, namespace, name }),
    canSeeServers: isAllowed({ verb: 'get', path: '/metrics' }),
  }
}

async function reportFleet(
  sources: Omit<DiagnosisOptions, 'access'>,
  permissions: Permissions,
  query: URLSearchParams,
) {
  const limit = query.get('limit')
  if (limit !== null && !/^\d{1,9}$/.test(limit)) throw badRequest('limit must be a whole number')
  const serverVersion = permissions.canSeeServers ? packageFile.version : undefined
  const simulated = permissions.canRead(Machine) ? sources.findNotices() : []
  const [found, failing, notices] = await Promise.all([
    sources.diagnosis.fleet(permissions, query.has('unready')),
    sources.findFailingIngresses(permissions.canRead),
    simulated,
  ])
  const report = {
    ...found,
    notices: [...failing.map(toServerErrorNotice), ...notices, ...found.notices],
    serverVersion,
  }
  return limit === null ? report : { ...report, problems: sortByUrgency(report.problems).slice(0, Number(limit)) }
}

async function reportObjects(
  sources: Omit<DiagnosisOptions, 'access'>,
  permissions: Permissions,
  query: ObjectQuery,
): Promise<ObjectReport> {
  const explainsIngress = query.detailed && query.objects.some(({ kind }) => kind === Ingress.kind)
  const [{ assessments }, failing] = await Promise.all([
    sources.diagnosis.objects(permissions, query),
    explainsIngress ? sources.findFailingIngresses(permissions.canRead) : [],
  ])
  return { assessments: assessments.map((assessment) => explainServerErrors(assessment, failing)) }
}

async function readQuery({ body }: FastifyRequest): Promise<ObjectQuery> {
  const { data, error } = Query.safeParse((await decodeBody(body, 'application/json', 'diagnosis query')).value)
  if (data) return data
  const [issue] = error.issues
  throw badRequest(`invalid diagnosis query: ${issue?.path.join('.') || 'body'}: ${issue?.message}`)
}
