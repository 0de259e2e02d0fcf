/**
 * Reports to a machine and to the user why the machine's certificate is rejected.
 *
 * An agent stops its units and pods when it learns that its Machine was deleted, so that response needs positive
 * evidence: each DELETE leaves a tombstone for the Machine's keys, a ConfigMap in the namespace of the machine Leases.
 */

import type { TLSSocket } from 'node:tls'
import { MACHINES_GROUP, machineOf } from '../../crds/access/identity.ts'
import { MACHINE_LEASES } from '../../crds/group.ts'
import { ConfigMap, Machine } from '../../crds/index.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { findCondition, hasSameCondition, setCondition } from '../../lib/controller/conditions.ts'
import { CERTIFICATE_EXPIRED, MACHINE_DELETED, REJOIN_HINT } from '../../lib/domain/machines/removal.ts'
import { isMachineReady } from '../../lib/domain/machines/state.ts'
import { isPeerCertificateExpired } from '../../lib/http/serve.ts'
import { keyHash } from '../../lib/pki/certificates.ts'
import { readPeerCertificate } from '../../lib/pki/peer-certificate.ts'
import { readSubject } from '../../lib/pki/subject.ts'
import { checkClock } from '../../lib/time/clock.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus, StatusError, unauthorized } from '../registry/errors.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import type { WriteResult } from '../registry/writes.ts'

const TOMBSTONE_PREFIX = 'deleted-key-'
/** The oldest are deleted first. A machine that returns after that keeps running its workloads, as after a restore. */
const MAX_TOMBSTONES = 1_000
const DELETED_MESSAGE = 'Unauthorized: this machine was removed from the fleet, join it again: flotilla token create'

function tombstoneLocation(hash: string): ObjectLocation & { readonly namespace: string } {
  return { kind: ConfigMap as Kind, namespace: MACHINE_LEASES, name: TOMBSTONE_PREFIX + hash.replace('sha256:', '') }
}

/** `registry.delete` for client requests. For a Machine or Node, also writes tombstones and warns of the effects. */
export async function deleteWithTombstone(
  registry: Registry,
  place: ObjectLocation,
  options: Parameters<Registry['delete']>[1] = {},
): Promise<WriteResult> {
  const { kind, name } = place
  const entry =
    (kind.view?.of ?? kind) === Machine && registry.find({ kind: Machine as Kind, namespace: undefined, name })
  if (!entry) return await registry.delete(place, options)
  const machine = objectOf(entry) as Machine
  const written = await registry.delete(place, options)
  const { warnings } = written
  try {
    if (!options.dryRun) await writeTombstones(registry, machine)
    return { ...written, warnings: [...warnings, ...deletionWarnings(machine)] }
  } catch (error) {
    const cause = errorMessage(error)
    const warning = `the deletion cannot be reported to ${name} (${cause}): stop its units and pods on the host`
    return { ...written, warnings: [...warnings, warning] }
  }
}

function deletionWarnings({ metadata: { name }, status }: Machine): string[] {
  if (!isMachineReady({ status })) return []
  const effect =
    status?.agentVersion === '0.1.0'
      ? 'its agent is too old to stop its units and pods, so stop them on the host'
      : 'its agent stops all its units and pods'
  return [`machine ${name} is Ready: ${effect}. To move them first, use "flotilla machine remove ${name}"`]
}

async function writeTombstones(registry: Registry, { metadata, status }: Machine): Promise<void> {
  if (!status?.keyHashes?.length) return
  for (const hash of status.keyHashes) {
    const { kind, namespace, name } = tombstoneLocation(hash)
    const object = {
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { name, namespace },
      data: { machine: metadata.name },
    }
    await registry.create(kind, namespace, object).catch(ignoreStatus(409))
  }
  const newestFirst = [...registry.feed.cache(ConfigMap).entries.from('')]
    .filter(({ namespace, name }) => namespace === MACHINE_LEASES && name.startsWith(TOMBSTONE_PREFIX))
    .toSorted((a, b) => Number(b.version - a.version))
  for (const { namespace, name } of newestFirst.slice(MAX_TOMBSTONES))
    await registry.delete({ kind: ConfigMap as Kind, namespace, name }).catch(ignoreStatus(404))
}

interface Claim {
  readonly name: string
  /** The TLS handshake proves that the client has this key, regardless of the certificate's issuer. */
  readonly keyHash: string
}

const claims = new WeakMap<TLSSocket, Claim | undefined>()

function readClaim(socket: TLSSocket): Claim | undefined {
  if (claims.has(socket)) return claims.get(socket)
  const certificate = readPeerCertificate(socket)
  const user = certificate && readSubject(certificate).CN
  const name = typeof user === 'string' ? machineOf({ user, groups: [MACHINES_GROUP] }) : undefined
  const claim = certificate && name ? { name, keyHash: keyHash(certificate.publicKey) } : undefined
  claims.set(socket, claim)
  return claim
}

/** The 401 for a rejected certificate of a deleted machine, or an expired one of a member; undefined for any other. */
export function machineRejection(registry: Registry, socket: TLSSocket): StatusError | undefined {
  const claim = readClaim(socket)
  if (claim === undefined) return undefined
  const place: ObjectLocation = { kind: Machine as Kind, namespace: undefined, name: claim.name }
  const entry = registry.find(place)
  const machine = entry && (objectOf(entry) as Machine)
  if (!machine?.status?.keyHashes?.includes(claim.keyHash)) {
    if (registry.find(tombstoneLocation(claim.keyHash)) === undefined) return undefined
    const cause = { reason: MACHINE_DELETED, message: `machine ${claim.name} was deleted`, field: '' }
    return new StatusError(401, 'Unauthorized', DELETED_MESSAGE, { causes: [cause] })
  }
  if (!isPeerCertificateExpired(socket)) return undefined
  const expiredOn = readPeerCertificate(socket)?.validTo
  const message = `the certificate of machine ${claim.name} expired on ${expiredOn}`
  // The agent's next request retries a failed write.
  if (withExpiry(machine, message) !== machine)
    registry.update(place, (current) => withExpiry(current as Machine, message), 'status').catch(() => undefined)
  return unauthorized(
    `Unauthorized: ${message}; unless its agent renews it now, ${REJOIN_HINT}, or ${checkClock('the server')}`,
  )
}

/** Changes only a Ready condition that is already Unknown, because the Lease decides whether a machine is alive. */
function withExpiry(machine: Machine, message: string): ApiObject {
  const { status } = machine
  const ready = { type: 'Ready', status: 'Unknown', reason: CERTIFICATE_EXPIRED, message } as const
  if (findCondition(status?.conditions, 'Ready')?.status !== 'Unknown' || hasSameCondition(status?.conditions, ready))
    return machine
  return { ...machine, status: { ...status, conditions: setCondition(status?.conditions, ready, new Date()) } }
}
