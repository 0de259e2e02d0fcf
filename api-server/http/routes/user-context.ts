/** `/flotilla.dev/user-context`: open to every user who may review their own permissions. */
import type { FastifyInstance } from 'fastify'
import { findBackupRefusal } from '../../../lib/domain/restic/repository.ts'
import { USER_CONTEXT_PATH, type UserContext } from '../../../lib/domain/server-api/user-context.ts'
import { findRepositoryObject } from '../../backups/repository-objects.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Access } from '../filters/access.ts'
import { sendBytes } from '../reply.ts'
import { addRoute } from '../server/route.ts'

const REVIEW_OWN_RULES = { verb: 'create', group: 'authorization.k8s.io', resource: 'selfsubjectrulesreviews' }

interface UserContextOptions {
  readonly registry: Registry
  readonly access: Access
}

export async function userContextRoutes(app: FastifyInstance, { registry, access }: UserContextOptions): Promise<void> {
  const { authorizer } = access
  addRoute(app, {
    method: 'GET',
    url: USER_CONTEXT_PATH,
    authorize: ({ raw }) => access.authorizeVirtual(raw, REVIEW_OWN_RULES).identity,
    serve: async (_request, reply, identity) => {
      const mayListPods = (namespace: string): boolean =>
        authorizer.decide(identity, { verb: 'list', group: '', resource: 'pods', namespace }).allowed
      const context: UserContext = {
        namespaces: authorizer.boundNamespaces(identity).filter(mayListPods),
        backupRefusal: findBackupRefusal(findRepositoryObject(registry)),
      }
      return sendBytes(reply, 200, JSON.stringify(context))
    },
  })
}
