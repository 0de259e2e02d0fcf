/**
 * Drives CA rotation. Level-triggered: each sync applies the stage in the rotation Secret, records this server's
 * progress, and advances the stage once all servers have reached it.
 */

import { createCipheriv, createDecipheriv, randomBytes, X509Certificate } from 'node:crypto'
import type { Logger } from 'pino'
import { Machine, Secret } from '../../crds/index.ts'
import { AUTHORITIES_ANNOTATION } from '../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import {
  buildCaRotationSecret,
  CA_ROTATION_NAMESPACE,
  CA_ROTATION_SECRET,
  type CaRotation,
  encodeCaRotation,
  hasReachedStage,
  NEW_CA_ROTATION,
  readCaRotation,
  type Stage,
} from '../../lib/domain/access/ca-rotation.ts'
import { type KeyPair, keyHash, keyMatchesCertificate, splitPemCertificates } from '../../lib/pki/certificates.ts'
import { derivedBytes } from '../../lib/pki/derived-key.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus } from '../registry/errors.ts'
import { startReconciler } from '../registry/reconciler.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import { newAuthority } from './authorities.ts'
import type { Pki, RotationStep } from './files.ts'

/** The servers that must reach a stage before the rotation advances. */
export interface RotationParticipants {
  /** The name of this server. */
  readonly own: string
  /** Includes unreachable servers, if they are known. */
  all(): Promise<readonly string[]>
  /** Restarts a managed etcd member, which reads its trusted CAs only at startup. */
  reload?(): Promise<void>
}

interface Deps {
  readonly registry: Registry
  readonly pki: Pki
  readonly servers: RotationParticipants
  /** When each user last connected with a certificate from the old CA, in Unix milliseconds. */
  readonly oldClients: ReadonlyMap<string, number>
  readonly log: Logger
}

const PLACE: ObjectLocation = { kind: Secret as Kind, namespace: CA_ROTATION_NAMESPACE, name: CA_ROTATION_SECRET }
const ROTATION_STEPS: Readonly<Record<Exclude<Stage, 'wanted'>, Omit<RotationStep, 'next'>>> = {
  trusted: { signs: 'nothing', dropsOldCa: false },
  signing: { signs: 'clients', dropsOldCa: false },
  serving: { signs: 'everything', dropsOldCa: false },
  alone: { signs: 'everything', dropsOldCa: true },
}
/** An administrator advances the rotation past `signing`. */
const NEXT: Readonly<Partial<Record<Stage, Stage>>> = { trusted: 'signing', serving: 'alone' }
/** Servers and machines are not watched, so they are polled. */
const POLL_INTERVAL_MS = 2_000
const CLIENT_RECORD_INTERVAL_MS = 60_000

/** Applies the current stage before the server starts serving, in case it was down during a rotation. */
export async function applyPendingCaRotation({
  registry,
  pki,
  log,
}: Pick<Deps, 'registry' | 'pki' | 'log'>): Promise<void> {
  try {
    const replacement = read(registry)
    if (replacement !== undefined) await applyStage(replacement, pki)
  } catch (error) {
    log.error({ err: error }, 'failed to apply the CA rotation to this server')
  }
}

/** The returned function stops the loop. */
export function startCaRotation(deps: Deps): () => Promise<void> {
  const { registry, log } = deps
  const reconcile = async (): Promise<Result> => {
    await syncRotation(deps)
    return read(registry) ? { requeueAfterMs: POLL_INTERVAL_MS } : DONE
  }
  return startReconciler({ name: 'ca-rotation', log, watch: registry.feed.cache(Secret), reconcile })
}

function read(registry: Registry): CaRotation | undefined {
  const entry = registry.find(PLACE)
  return entry && readCaRotation(objectOf(entry))
}

async function syncRotation({ registry, pki, servers, oldClients, log }: Deps): Promise<void> {
  const entry = registry.find(PLACE)
  if (entry === undefined) return restoreRotationSecret(registry, pki)
  const secret = objectOf(entry)
  const replacement = readCaRotation(secret)
  const { stage, authorities } = replacement
  if (stage === 'wanted') return begin(registry, pki)
  await applyStage(replacement, pki)
  const all = await servers.all()
  if (!hasReachedStage(replacement.servers[servers.own], stage)) {
    if (servers.reload !== undefined && !isNextToRestart(servers.own, all, replacement)) return
    await servers.reload?.()
    log.info({ stage }, 'applied a CA rotation stage')
    const known = (now: CaRotation) => all.map((name) => [name, now.servers[name] ?? 'wanted'] as const)
    await change(registry, stage, (now) => ({
      ...now,
      servers: { ...Object.fromEntries(known(now)), [servers.own]: stage },
    }))
    return
  }
  await forgetRemovedServers(registry, replacement, all)
  if (stage === 'signing') await recordOldCaClients(registry, replacement, oldClients)
  const haveAllReached = (wanted: Stage): boolean =>
    all.every((name) => hasReachedStage(replacement.servers[name], wanted))
  // A machine then replaces the tokens of its pods, through any server.
  if (stage !== 'alone' && haveAllReached('signing')) await annotateMachines(registry, authorities)
  if (!haveAllReached(stage)) return
  const next = NEXT[stage]
  if (next !== undefined) await change(registry, stage, (now) => ({ ...now, stage: next }))
  if (stage !== 'alone') return
  await annotateMachines(registry, authorities.slice(0, 1))
  // Another server may have completed this rotation meanwhile, and the next one has the same name.
  const { uid = '' } = secret.metadata
  await registry.delete(PLACE, { preconditions: { uid } }).catch(ignoreStatus(404, 409))
  log.info({ authority: authorities[0] }, 'CA rotation is complete; the old CA is no longer trusted')
}

/** The commands wait for every recorded server, and one that was removed never reports again. */
async function forgetRemovedServers(registry: Registry, rotation: CaRotation, all: readonly string[]): Promise<void> {
  const removed = Object.keys(rotation.servers).filter((name) => !all.includes(name))
  if (removed.length === 0) return
  await change(registry, rotation.stage, (now) => ({
    ...now,
    servers: Object.fromEntries(Object.entries(now.servers).filter(([name]) => !removed.includes(name))),
  }))
}

/** Records the users of old certificates, to the minute, so that an administrator can decide when to finish. */
async function recordOldCaClients(
  registry: Registry,
  { clients }: CaRotation,
  seen: Deps['oldClients'],
): Promise<void> {
  const isNewer = ([user, atMs]: readonly [string, number]) =>
    atMs - Date.parse(clients[user] ?? '1970') > CLIENT_RECORD_INTERVAL_MS
  const updates = [...seen].filter(isNewer).map(([user, atMs]) => [user, new Date(atMs).toISOString()])
  if (updates.length === 0) return
  await change(registry, 'signing', (now) => ({ ...now, clients: { ...now.clients, ...Object.fromEntries(updates) } }))
}

/** etcd members restart one at a time, in an order that all servers agree on, to preserve quorum. */
function isNextToRestart(own: string, all: readonly string[], { stage, servers }: CaRotation): boolean {
  return all.toSorted().find((name) => !hasReachedStage(servers[name], stage)) === own
}

async function applyStage(replacement: CaRotation, pki: Pki): Promise<void> {
  const { stage, certificate = '', sealedKey = '' } = replacement
  if (stage === 'wanted') return
  const keys = pki.authorityKeys()
  const key = keys.find((one) => keyMatchesCertificate({ certificate, key: one })) ?? decryptKey(sealedKey, keys)
  await pki.applyRotationStep({ next: { certificate, key }, ...ROTATION_STEPS[stage] })
}

async function begin(registry: Registry, pki: Pki): Promise<void> {
  await change(registry, 'wanted', await prepareRotation(pki, pendingCa(pki) ?? (await newAuthority(Date.now()))))
}

/** The new CA, if a rotation is already in progress on this server. */
function pendingCa(pki: Pki): KeyPair | undefined {
  const [key, old] = pki.authorityKeys()
  const [certificate] = splitPemCertificates(pki.caCertificate)
  return key === undefined || certificate === undefined || old === undefined ? undefined : { key, certificate }
}

/** Recreates the Secret from this server's state if it was deleted during a rotation. */
async function restoreRotationSecret(registry: Registry, pki: Pki): Promise<void> {
  const next = pendingCa(pki)
  if (next === undefined) return
  const secret = buildCaRotationSecret((await prepareRotation(pki, next))(NEW_CA_ROTATION))
  await registry.create(Secret as Kind, CA_ROTATION_NAMESPACE, secret).catch(ignoreStatus(409))
}

async function prepareRotation(pki: Pki, next: KeyPair): Promise<(now: CaRotation) => CaRotation> {
  const old = pki.authorityKeys().at(-1) ?? ''
  const before = splitPemCertificates(pki.caCertificate).at(-1) ?? ''
  const authorities = [next.certificate, before].map((one) => keyHash(new X509Certificate(one).publicKey))
  const { certificate } = next
  return (now) => ({
    ...now,
    stage: 'trusted',
    certificate,
    sealedKey: encryptKey(next.key, old),
    authorities,
    servers: {},
  })
}

/** Does nothing if another server has already advanced the stage. */
async function change(registry: Registry, from: Stage, changed: (now: CaRotation) => CaRotation): Promise<void> {
  const update = (secret: ApiObject): ApiObject => {
    const now = readCaRotation(secret)
    return now.stage === from ? ({ ...secret, data: encodeCaRotation(changed(now)) } as ApiObject) : secret
  }
  await registry.update(PLACE, update, undefined).catch(ignoreStatus(404))
}

/**
 * Annotates each Machine with the CAs to trust. Agents watch their Machine; an offline agent catches up when it
 * returns.
 */
async function annotateMachines(registry: Registry, authorities: readonly string[]): Promise<void> {
  const annotations = { [AUTHORITIES_ANNOTATION]: authorities.join(',') }
  const isAnnotated = ({ metadata }: ApiObject) =>
    metadata.annotations?.[AUTHORITIES_ANNOTATION] === annotations[AUTHORITIES_ANNOTATION]
  const annotate = (machine: ApiObject): ApiObject => {
    if (isAnnotated(machine)) return machine
    return {
      ...machine,
      metadata: { ...machine.metadata, annotations: { ...machine.metadata.annotations, ...annotations } },
    }
  }
  for (const entry of [...registry.feed.cache(Machine).entries.from('')]) {
    const place = { kind: Machine as Kind, namespace: undefined, name: entry.name }
    if (!isAnnotated(objectOf(entry))) await registry.update(place, annotate, undefined).catch(ignoreStatus(404))
  }
}

const PURPOSE = 'flotilla next authority'
const CIPHER = 'aes-256-gcm'
const [KEY_BYTES, NONCE_BYTES, TAG_BYTES] = [32, 12, 16]

/**
 * Encrypts with a key derived from the old CA key, so that permission to read Secrets does not reveal the new CA key.
 */
function encryptKey(text: string, authorityKey: string): string {
  const nonce = randomBytes(NONCE_BYTES)
  const cipher = createCipheriv(CIPHER, derivedBytes(authorityKey, PURPOSE, KEY_BYTES), nonce)
  const bytes = [cipher.update(text), cipher.final()]
  return Buffer.concat([nonce, cipher.getAuthTag(), ...bytes]).toString('base64')
}

/** Throws if none of the keys decrypts the text. */
function decryptKey(text: string, authorityKeys: readonly string[]): string {
  const bytes = Buffer.from(text, 'base64')
  const [nonce, tag] = [bytes.subarray(0, NONCE_BYTES), bytes.subarray(NONCE_BYTES, NONCE_BYTES + TAG_BYTES)]
  for (const key of authorityKeys) {
    try {
      const decipher = createDecipheriv(CIPHER, derivedBytes(key, PURPOSE, KEY_BYTES), nonce).setAuthTag(tag)
      return Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES + TAG_BYTES)), decipher.final()]).toString()
    } catch {
      // Encrypted with another key.
    }
  }
  throw new Error(
    `the CA of this server differs from the CA of the fleet; copy ca.key and ca.crt from the pki directory of another server or, if there is none, run kubectl delete -n ${CA_ROTATION_NAMESPACE} secret/${CA_ROTATION_SECRET}`,
  )
}
