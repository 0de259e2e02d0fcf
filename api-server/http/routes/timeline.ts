/** `/flotilla.dev/timeline`: open to every authenticated user, because it lists only what the caller may read. */

import type { FastifyInstance } from 'fastify'
import * as z from 'zod'
import { TIMELINE_PATH } from '../../../lib/domain/timeline/api.ts'
import { DeadlineError } from '../../../lib/time/deadline.ts'
import { runScan } from '../../../lib/util/scans.ts'
import { methodNotAllowed, unavailable } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import { queryTimeline } from '../../timeline/query.ts'
import { type Access, requireUser } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'
import { permissionsOf } from './diagnosis.ts'
import { parseHistoryQuery, Time } from './history-query.ts'

const Query = z.object({
  since: Time,
  until: Time.optional(),
  namespace: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, 'must be the name of a namespace')
    .optional(),
  kind: z.string().max(512).optional(),
  name: z.string().max(512).optional(),
  limit: z.coerce.number().int().min(0).optional(),
})

interface TimelineOptions {
  readonly access: Access
  readonly registry: Registry
}

export async function timelineRoutes(app: FastifyInstance, { access, registry }: TimelineOptions) {
  addRoute(app, {
    method: 'ALL',
    url: TIMELINE_PATH,
    authorize: ({ raw, method }) => {
      const identity = requireUser(access, raw)
      if (method !== 'GET') throw methodNotAllowed()
      return permissionsOf(identity, access)
    },
    serve: async (request, reply, permissions) => {
      const query = parseHistoryQuery('timeline', Query, request.record.query)
      const report = await runScan(() => queryTimeline(registry, permissions, query)).catch((error) => {
        throw error instanceof DeadlineError
          ? unavailable('cannot read the timeline: the store does not answer')
          : error
      })
      sendBytes(reply, 200, JSON.stringify(report), { 'cache-control': 'no-store' })
    },
  })
}
