/** `/flotilla.dev/namespaces/NAME/rollout-review`: whether the pods of planned workloads could start. */
import type { FastifyInstance } from 'fastify'
import * as z from 'zod'
import { Pod } from '../../../crds/index.ts'
import { rolloutReviewPath } from '../../../lib/domain/server-api/rollout-review.ts'
import { badRequest } from '../../registry/errors.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Reviewer } from '../../rollout-review/index.ts'
import { Query, WORKLOAD_KINDS } from '../../rollout-review/query.ts'
import { decodeBody } from '../body.ts'
import type { Access } from '../filters/access.ts'
import { createStoreView } from '../handlers/dry-run-effects.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

interface RolloutReviewOptions {
  readonly registry: Registry
  readonly access: Access
}

export async function rolloutReviewRoutes(app: FastifyInstance, options: RolloutReviewOptions): Promise<void> {
  const { registry, access } = options
  // Loaded on first use, because it needs the scheduler.
  let loading: Promise<Reviewer> | undefined
  addRoute(app, {
    method: 'POST',
    url: rolloutReviewPath(':namespace'),
    authorize: ({ raw, params }) => {
      const { namespace } = params as { namespace: string }
      access.authorizeVirtual(raw, { verb: 'list', group: Pod.group, resource: Pod.plural, namespace })
      return namespace
    },
    serve: async ({ raw, body }, reply, namespace) => {
      const { data: query, error } = Query.safeParse((await decodeBody(body, 'application/json', 'query')).value)
      if (!query) throw badRequest(`invalid rollout query: ${z.prettifyError(error)}`)
      // A user who may change a workload can already make its controller submit any pod.
      for (const { workload } of query.rollouts) {
        const { group, plural: resource } = WORKLOAD_KINDS[workload.kind]
        access.authorizeVirtual(raw, { verb: 'patch', group, resource, namespace, name: workload.metadata.name })
      }
      loading ??= import('../../rollout-review/index.ts').then(({ createReviewer }) =>
        createReviewer(registry, createStoreView(registry)),
      )
      const review = await loading
      sendBytes(reply, 200, JSON.stringify(await review(namespace, query)))
    },
  })
}
