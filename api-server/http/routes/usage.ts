/** `/flotilla.dev/usage`. A query is authorized by the resources whose usage it selects, not by its path. */

import type { FastifyInstance } from 'fastify'
import * as z from 'zod'
import { keyedLimiter } from '../../../lib/async/limiter.ts'
import { USAGE_PATH } from '../../../lib/domain/usage/api.ts'
import { runScan } from '../../../lib/util/scans.ts'
import { tooManyRequests } from '../../registry/errors.ts'
import type { UsageHistory } from '../../usage/history.ts'
import { BLOCKS_PATH } from '../../usage/peers.ts'
import { type Access, requireUser } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'
import { permissionsOf } from './diagnosis.ts'
import { parseHistoryQuery, Time } from './history-query.ts'

const Name = z.string().max(256).optional()
const Query = z
  .object({
    kind: Name,
    namespace: Name,
    name: Name,
    since: Time,
    until: Time.optional(),
    points: z.coerce.number().int().min(1).optional(),
  })
  .refine(({ since, until = since }) => !(Date.parse(until) < Date.parse(since)), 'until is before since')

interface UsageOptions {
  readonly access: Access
  readonly usage: UsageHistory
}

export async function usageRoutes(app: FastifyInstance, { access, usage }: UsageOptions) {
  // One query at a time for each user bounds the memory and CPU time that a user can take.
  const queue = keyedLimiter(1, { maxWaiting: 32, overflowError: tooManyRequests })
  addRoute(app, {
    url: USAGE_PATH,
    authorize: ({ raw }) => requireUser(access, raw),
    serve: async (request, reply, identity) => {
      const query = parseHistoryQuery('usage', Query, request.record.query)
      const { canRead } = permissionsOf(identity, access)
      const report = await queue(identity.user, () => runScan(() => usage.query(query, canRead)))
      sendBytes(reply, 200, JSON.stringify(report), { 'cache-control': 'no-store' })
    },
  })
  // Authorized by its path, which only servers and administrators may get.
  addRoute(app, {
    url: BLOCKS_PATH,
    serve: async ({ record }, reply) => sendBytes(reply, 200, JSON.stringify(await usage.exportBlocks(record.query))),
  })
}
