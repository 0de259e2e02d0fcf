/** Sets up the projections of the etcd v2 API. */
import type { Logger } from 'pino'
import type { Identity } from '../../../../crds/access/identity.ts'
import type { Kind } from '../../../../crds/kind/kind.ts'
import { UpdatePolicy } from '../../../../crds/update-policy/update-policy.ts'
import type { Authorizer } from '../../../auth/rbac/authorizer.ts'
import type { Registry } from '../../../registry/registry.ts'
import { createAnnouncedKeys } from '../announced/index.ts'
import type { Failure } from '../failure.ts'
import { policyAt } from '../locksmith-semaphore.ts'
import type { Replica } from '../replica.ts'
import { isBelow } from '../tree.ts'
import type { Writer } from '../writer.ts'
import { FLANNEL } from './flannel.ts'
import { follow, type KeySync } from './follower.ts'
import { createFaultReporter, createProjectedKeys } from './projected-keys.ts'
import { locate, type Projection } from './projection.ts'
import { checkPermission, type ObjectVerb, Projector } from './projector.ts'
import { Semaphores } from './semaphores.ts'

const PROJECTIONS: readonly Projection[] = [FLANNEL]

/** Access to the API objects that are projected. */
export interface ObjectAccess {
  readonly registry: Registry
  readonly authorizer: Authorizer
}

interface ReadRequest {
  readonly key: string
  readonly recursive: boolean
  readonly wait: boolean
}

export interface ProjectionLayer {
  readonly projector: Projector
  /** Returns undefined if the read is allowed. */
  mayRead(identity: Identity, reading: ReadRequest): Failure | undefined
  /** The object that a key represents. A directory of objects has no names. Undefined for an ordinary key. */
  objectsAt(key: string): { readonly kind: Kind; readonly names: readonly string[] } | undefined
  /** Resolves when keys and objects are in sync, except for writes that the store currently rejects. */
  follow(writer: Writer): Promise<KeySync>
}

/** `replica` must be loaded. */
export function createProjectionLayer(
  { registry, authorizer }: ObjectAccess,
  replica: Replica,
  log: Logger,
): ProjectionLayer {
  const reportFault = createFaultReporter(registry, log)
  const projectedKeys = createProjectedKeys(registry, () => replica.tree, PROJECTIONS, reportFault)
  const announced = createAnnouncedKeys(registry, () => replica.tree, reportFault)
  const semaphores = new Semaphores(registry, authorizer, () => replica.tree)
  const projector = new Projector({ registry, authorizer, replica, projectedKeys, announced, semaphores })
  return {
    projector,
    mayRead: (identity, { key, recursive, wait }) => {
      const checkAccess = (verb: ObjectVerb, { kind }: Projection, name?: string) =>
        checkPermission(authorizer, identity, { verb, kind, name, object: projectedKeys.at(key)?.object })
      if (key !== '/' && !projector.ownsKey(key)) return undefined
      const location = locate(PROJECTIONS, key)
      if (location.is === 'object')
        return checkAccess(wait ? 'watch' : 'get', location.projection, projectedKeys.at(key)?.entry.name)
      if (location.is !== 'above') return undefined
      const seen = location.projections.filter(
        ({ directories }) => directories.includes(key) || (recursive && isBelow(directories[0], key)),
      )
      return seen
        .map((projection) => checkAccess(wait ? 'watch' : 'list', projection))
        .find((refused) => refused !== undefined)
    },
    objectsAt: (key) => {
      const policy = { kind: UpdatePolicy as Kind, namespace: undefined, name: policyAt(key) ?? '' }
      if (registry.find(policy)) return { kind: policy.kind, names: [policy.name] }
      const location = locate(PROJECTIONS, key)
      const [projection] =
        location.is === 'above' ? location.projections : location.is === 'object' ? [location.projection] : []
      const name = projectedKeys.at(key)?.entry.name
      return projection && { kind: projection.kind, names: name === undefined ? [] : [name] }
    },
    follow: (writer) => follow({ projectedKeys, derivedKeys: [announced, semaphores], replica, writer, log }),
  }
}
