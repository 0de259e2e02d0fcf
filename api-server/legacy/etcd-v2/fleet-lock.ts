/**
 * The FleetLock protocol, used by Fedora CoreOS (Zincati) and other hosts before they reboot. `POST
 * /fleetlock/v1/pre-reboot` acquires a reboot lock from the UpdatePolicy named by the group, and
 * `/fleetlock/v1/steady-state` releases it. Only status 200 means success. Error kinds match airlock's.
 */
import * as z from 'zod'
import { machineOf } from '../../../crds/access/identity.ts'
import { LOCK_CLIENT } from '../../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../../crds/kind/kind.ts'
import { Machine } from '../../../crds/machine/machine.ts'
import { UpdatePolicy } from '../../../crds/update-policy/update-policy.ts'
import {
  acquireRebootLock,
  explainLocksSuspended,
  holderOf,
  maxRebootLocks,
  type RebootLocks,
  rebootLocksOf,
  releaseRebootLock,
} from '../../../lib/domain/update/reboot-locks.ts'
import { errorMessage } from '../../../lib/util/errors.ts'
import type { AuditedWrite } from '../../audit/legacy-writes.ts'
import { objectOf } from '../../registry/entry.ts'
import { StatusError } from '../../registry/errors.ts'
import { updatedBy } from '../../registry/managed-fields/ownership.ts'
import type { Registry } from '../../registry/registry.ts'
import type { Access } from './auth/access.ts'
import { bytesOfText } from './bytes.ts'
import type { KeysExchange } from './keys.ts'
import { semaphoresOf } from './locksmith-semaphore.ts'
import { admitLocks } from './reboot-lock-rules.ts'
import { allow, send } from './reply.ts'
import type { BodyReader } from './request.ts'

export interface FleetLockDeps {
  readonly registry: Registry
  readonly access: Access
  readonly bodies: BodyReader
}

type Exchange = KeysExchange & { readonly audited: AuditedWrite | undefined }

const PATH = /^\/fleetlock\/v1\/(pre-reboot|steady-state)$/

export const isFleetLockPath = (path: string): boolean => PATH.test(path)

const Body = z.object({
  client_params: z.object({
    id: z.string().min(1).max(253),
    group: z.string().regex(/^[a-zA-Z0-9.-]+$/),
  }),
})

export function serveFleetLock(deps: FleetLockDeps, exchange: Exchange, path: string): void {
  const { request, response } = exchange
  if (!allow(request, response, ['POST'])) return
  deps.bodies.read(request, (body) => {
    answer(deps, exchange, path, body.ok ? body.text : '').then(
      () => send(response, 200, [], ''),
      (error: unknown) => refuse(response, toFleetLockError(error)),
    )
  })
}

/** Rejects if the request is denied. */
async function answer(deps: FleetLockDeps, exchange: Exchange, path: string, text: string): Promise<void> {
  const { id, group } = readBody(exchange, text)
  const { audited } = exchange
  const annotations = { ...audited?.annotations, [LOCK_CLIENT]: id }
  if (audited) Object.assign(audited, { verb: 'update', kind: UpdatePolicy, names: [group], annotations })
  const [key = ''] = semaphoresOf(group)
  if (!(await deps.access.canAccessKey(exchange, { key, write: true, recursive: false })))
    throw new FleetLockError(
      401,
      'invalid_client_identity',
      'etcd authentication is enabled, and this user may not write the semaphore',
    )
  const holder = ownHolder(deps.registry, exchange) ?? id
  const isAcquiring = PATH.exec(path)?.[1] === 'pre-reboot'
  const place = { kind: UpdatePolicy as Kind, namespace: undefined, name: group }
  await deps.registry.cacheSync.ensure()
  const change = (current: ApiObject): ApiObject => {
    const policy = current as unknown as Readonly<UpdatePolicy>
    const locks = isAcquiring ? acquireLock(deps.registry, policy, holder, new Date()) : releaseLock(policy, holder)
    return locks === undefined ? current : { ...current, status: { ...policy.status, ...locks } }
  }
  await deps.registry.update(place, change, 'status', {
    ownership: updatedBy({ manager: 'fleetlock', subresource: 'status' }),
  })
}

function readBody({ request }: KeysExchange, text: string): z.infer<typeof Body>['client_params'] {
  if (request.headers['fleet-lock-protocol'] !== 'true')
    throw new FleetLockError(400, 'invalid_client_identity', 'the header "fleet-lock-protocol: true" is missing')
  try {
    return Body.parse(JSON.parse(Buffer.from(text, 'latin1').toString('utf8'))).client_params
  } catch {
    const form = '{"client_params":{"id":"…","group":"…"}}'
    throw new FleetLockError(
      400,
      'invalid_client_identity',
      `the body must be ${form}; a group name consists of letters, digits, dots and hyphens`,
    )
  }
}

/**
 * A cluster machine always acts under its own holder name, whatever ID it sends, so it has one lock across all APIs.
 */
function ownHolder(registry: Registry, { caller }: KeysExchange): string | undefined {
  const name = caller.identity && machineOf(caller.identity)
  if (name === undefined) return undefined
  const entry = registry.find({ kind: Machine as Kind, namespace: undefined, name })
  if (entry === undefined) throw new FleetLockError(400, 'invalid_client_identity', `Machine ${name} does not exist`)
  return holderOf(objectOf(entry) as unknown as Machine)
}

/** Returns undefined if the holder already has a lock. */
function acquireLock(
  registry: Registry,
  policy: Readonly<UpdatePolicy>,
  holder: string,
  now: Date,
): RebootLocks | undefined {
  const locks = acquireRebootLock(policy, { holder, grantedAt: now.toISOString() })
  if (locks === 'held already') return undefined
  const { name } = policy.metadata
  const admitted = locks === 'none free' ? explainLocksSuspended(policy, now) : admitLocks(registry, policy, locks, now)
  if (typeof admitted === 'string')
    throw new FleetLockError(500, 'failed_lock', `UpdatePolicy ${name} is not granting reboot locks: ${admitted}`)
  if (admitted !== undefined) return admitted
  const { holders } = rebootLocksOf(policy)
  throw new FleetLockError(
    500,
    'failed_lock_semaphore_full',
    `no reboot lock is free (limit ${maxRebootLocks(policy)}); holders: ${holders.join(', ')}`,
  )
}

/**
 * Returns undefined if the holder has no lock, or has one from the update controller, which releases it once the
 * machine is healthy.
 */
function releaseLock(policy: Readonly<UpdatePolicy>, holder: string): RebootLocks | undefined {
  const grant = rebootLocksOf(policy).grants.find((each) => each.holder === holder)
  return grant?.machine === undefined ? releaseRebootLock(policy, holder) : undefined
}

class FleetLockError extends Error {
  readonly status: number
  readonly kind: string

  constructor(status: number, kind: string, value: string) {
    super(value)
    this.status = status
    this.kind = kind
  }
}

function toFleetLockError(error: unknown): FleetLockError {
  if (error instanceof FleetLockError) return error
  const why = errorMessage(error)
  const isUnknown = error instanceof StatusError && error.status.code === 404
  return isUnknown
    ? new FleetLockError(400, 'unknown_group', `${why}; create an UpdatePolicy with that name`)
    : new FleetLockError(500, 'failed_lock', why)
}

function refuse(response: KeysExchange['response'], { status, kind, message }: FleetLockError): void {
  send(
    response,
    status,
    ['Content-Type', 'application/json'],
    bytesOfText(`${JSON.stringify({ kind, value: message })}\n`),
  )
}
