/**
 * Approves and signs CertificateSigningRequests of machines (`flotilla.dev/machine`) and joining servers
 * (`flotilla.dev/server`), and registers the machines. Level-triggered: each pass covers every request, so any server
 * can resume one that another left unfinished.
 */

import type { KeyObject } from 'node:crypto'
import type { Logger } from 'pino'
import {
  MACHINES_GROUP,
  MASTERS_GROUP,
  machineOf,
  machineUser,
  serverOf,
  serverUser,
} from '../../crds/access/identity.ts'
import { CertificateSigningRequest, Machine, Secret } from '../../crds/index.ts'
import { MACHINE_SIGNER, SERVER_SIGNER } from '../../crds/keys/access.ts'
import type { ApiObject, Kind } from '../../crds/kind/kind.ts'
import { DONE, type Result } from '../../lib/controller/controller.ts'
import {
  MACHINE_BOOTSTRAPPERS_GROUP,
  readTokenSecret,
  recordTokenUse,
  SERVER_BOOTSTRAPPERS_GROUP,
  type StoredToken,
  TOKEN_NAMESPACE,
  tokenSecretName,
} from '../../lib/domain/access/bootstrap-token.ts'
import { keyHash, parseCsr } from '../../lib/pki/certificates.ts'
import { errorMessage } from '../../lib/util/errors.ts'
import { objectOf } from '../registry/entry.ts'
import { ignoreStatus, StatusError } from '../registry/errors.ts'
import { checkSubdomain } from '../registry/names.ts'
import { timestamp } from '../registry/prepare.ts'
import { startReconciler } from '../registry/reconciler.ts'
import type { ObjectLocation, Registry } from '../registry/registry.ts'
import type { ClientRequest, Pki } from './files.ts'

export interface CsrSubject {
  /** The machine or server name. */
  readonly name: string
  readonly keyHash: string
}

export interface CsrContext {
  readonly requested: CsrSubject | { readonly invalid: string }
  /** `status.keyHashes` of the Machine with that name, if it exists. */
  readonly keyHashes: readonly string[] | undefined
  /** The join token that created the request, if it still exists. */
  readonly token: Pick<StoredToken, 'uses' | 'usedBy'> | undefined
  readonly nowMs: number
}

interface Denial {
  readonly do: 'deny'
  readonly reason: string
  readonly message: string
}

export type Verdict =
  | { readonly do: 'wait' }
  | { readonly do: 'delete' }
  | Denial
  /** `consumesTokenUse` is true if signing consumes one use of the token. */
  | { readonly do: 'sign'; readonly approvalMessage?: string; readonly consumesTokenUse: boolean }

interface Condition {
  readonly type: string
  readonly status: string
  readonly reason?: string
  readonly message?: string
  readonly lastUpdateTime?: string
  readonly lastTransitionTime?: string
}

interface Request extends ApiObject {
  spec: {
    request: string
    signerName: string
    expirationSeconds?: number
    username?: string
    groups?: string[]
  }
  status?: { conditions?: Condition[]; certificate?: string }
}

const SIGNERS = new Set([MACHINE_SIGNER, SERVER_SIGNER])
const HOUR_MS = 3_600_000
const SERVER_SECONDS = 3_600
const KEPT_DECIDED_MS = HOUR_MS
const KEPT_UNDECIDED_MS = 24 * HOUR_MS
const DAY_SECONDS = 86_400
const LONGEST_DAYS = 365
const RESYNC_INTERVAL_MS = 60_000

export function evaluateCsr({ metadata, spec, status }: Request, seen: CsrContext): Verdict {
  const { requested, keyHashes, token, nowMs } = seen
  const conditions = status?.conditions ?? []
  const decision = conditions.find(({ type }) => type !== 'Approved' || status?.certificate !== undefined)
  const sinceMs = nowMs - Date.parse(decision?.lastUpdateTime ?? metadata.creationTimestamp ?? '')
  if (sinceMs > (decision ? KEPT_DECIDED_MS : KEPT_UNDECIDED_MS)) return { do: 'delete' }
  if (decision) return { do: 'wait' }
  if ('invalid' in requested) return { do: 'deny', reason: 'RequestInvalid', message: requested.invalid }
  const { name } = requested
  const { username = '', groups = [] } = spec
  if (spec.signerName === SERVER_SIGNER) {
    if (groups.includes(SERVER_BOOTSTRAPPERS_GROUP)) return evaluateJoinToken(metadata.uid ?? '', token)
    const message = 'joining as a server requires a server token; create one with flotilla token create --server'
    return { do: 'deny', reason: 'NoServerToken', message }
  }
  const taken = nameTaken(requested, keyHashes)
  if (taken) return taken
  if (conditions.some(({ type }) => type === 'Approved')) return { do: 'sign', consumesTokenUse: false }
  if (username === machineUser(name) && groups.includes(MACHINES_GROUP) && keyHashes?.includes(requested.keyHash))
    return { do: 'sign', approvalMessage: 'the machine is renewing its own certificate', consumesTokenUse: false }
  if (groups.includes(MACHINE_BOOTSTRAPPERS_GROUP)) return evaluateJoinToken(metadata.uid ?? '', token)
  if (!groups.includes(SERVER_BOOTSTRAPPERS_GROUP)) return { do: 'wait' }
  const message =
    'this is a server token; run the full command that was printed with it, or create a machine token with flotilla token create'
  return { do: 'deny', reason: 'ServerToken', message }
}

function nameTaken({ name, keyHash: own }: CsrSubject, keyHashes: readonly string[] = []): Denial | undefined {
  if (keyHashes.length === 0 || keyHashes.includes(own)) return undefined
  const message = `a machine named ${name} already exists; join with --name NAME, or remove it first with flotilla machine remove ${name}`
  return { do: 'deny', reason: 'NameTaken', message }
}

function evaluateJoinToken(uid: string, token: CsrContext['token']): Verdict {
  if (token === undefined)
    return {
      do: 'deny',
      reason: 'TokenRevoked',
      message: 'the token was revoked; create another with flotilla token create',
    }
  const { uses, usedBy } = token
  const consumesTokenUse = !usedBy.includes(uid)
  if (consumesTokenUse && uses !== undefined && !(usedBy.length < uses)) {
    const times = uses === 1 ? 'once' : `${uses} times`
    const message = `the token has already been used ${times}, which is its limit; create another with flotilla token create`
    return { do: 'deny', reason: 'TokenUsedUp', message }
  }
  return { do: 'sign', approvalMessage: 'requested with a valid join token', consumesTokenUse }
}

/** The returned function stops the signer. */
export function startSigner(registry: Registry, pki: Pki, log: Logger): () => Promise<void> {
  const watch = registry.feed.cache(CertificateSigningRequest)
  const reconcile = async (): Promise<Result> => {
    const requests = [...watch.entries.from('')].map((entry) => objectOf(entry) as Request)
    for (const request of requests)
      if (SIGNERS.has(request.spec.signerName)) await processCsr(registry, pki, log, request)
    return requests.length > 0 ? { requeueAfterMs: RESYNC_INTERVAL_MS } : DONE
  }
  return startReconciler({ name: 'csr-signer', log, watch, reconcile })
}

async function processCsr(registry: Registry, pki: Pki, log: Logger, request: Request): Promise<void> {
  const { signerName } = request.spec
  const key = await keyOf(request)
  const verdict = evaluateCsr(request, {
    requested: key,
    keyHashes: 'invalid' in key || signerName === SERVER_SIGNER ? undefined : keyHashesOf(registry, key.name),
    token: tokenOf(registry, request),
    nowMs: Date.now(),
  })
  const place: ObjectLocation = {
    kind: CertificateSigningRequest as Kind,
    namespace: undefined,
    name: request.metadata.name,
  }
  if (verdict.do === 'wait') return
  if (verdict.do === 'delete') return void (await registry.delete(place).catch(ignoreStatus(404)))
  const deny = ({ reason, message }: Denial) => {
    log.info({ request: place.name, reason }, message)
    return decide(registry, place, { type: 'Denied', reason, message }, undefined)
  }
  if (verdict.do === 'deny') return deny(verdict)
  if ('invalid' in key) return
  try {
    if (verdict.consumesTokenUse) await countUse(registry, request)
    if (signerName === MACHINE_SIGNER) await registerMachineKey(registry, key)
  } catch (error) {
    if (error instanceof LateDenialError) return deny(error.denial)
    throw error
  }
  const certificate = await pki.signClientKey(key.publicKey, certificateFor(key.name, request.spec))
  log.info({ signer: signerName, name: key.name, request: place.name }, 'certificate signed')
  const approved = verdict.approvalMessage && {
    type: 'Approved',
    reason: 'AutoApproved',
    message: verdict.approvalMessage,
  }
  await decide(registry, place, approved || undefined, certificate)
}

function certificateFor(name: string, { signerName, expirationSeconds }: Request['spec']): ClientRequest {
  if (signerName === SERVER_SIGNER)
    return { commonName: serverUser(name), organizations: [MASTERS_GROUP], days: SERVER_SECONDS / DAY_SECONDS }
  return {
    commonName: machineUser(name),
    organizations: [MACHINES_GROUP],
    dnsNames: [`machine-${name}`],
    days: Math.min((expirationSeconds ?? Number.POSITIVE_INFINITY) / DAY_SECONDS, LONGEST_DAYS),
  }
}

interface RequestedKey extends CsrSubject {
  readonly publicKey: KeyObject
}

async function keyOf({ spec }: Request): Promise<RequestedKey | { readonly invalid: string }> {
  try {
    const { subject, publicKey } = await parseCsr(Buffer.from(spec.request, 'base64').toString())
    const { commonName, organizations = [] } = subject
    const identity = { user: commonName, groups: organizations }
    const name = spec.signerName === SERVER_SIGNER ? serverOf(identity) : machineOf(identity)
    if (name === undefined || organizations.length > 1)
      return { invalid: `the request is for ${JSON.stringify(commonName)}, which ${spec.signerName} does not sign` }
    const nameError = checkSubdomain(name)
    if (nameError) return { invalid: `${JSON.stringify(name)} is not a valid machine name: ${nameError}` }
    return { name, publicKey, keyHash: keyHash(publicKey) }
  } catch (error) {
    return { invalid: `the request cannot be read: ${errorMessage(error)}` }
  }
}

function keyHashesOf(registry: Registry, machine: string): readonly string[] | undefined {
  const entry = registry.find({ kind: Machine as Kind, namespace: undefined, name: machine })
  return entry && ((objectOf(entry) as Machine).status?.keyHashes ?? [])
}

const BOOTSTRAP_USER = /^system:bootstrap:([a-z0-9]{6})$/

function tokenPlace({ spec }: Request): ObjectLocation | undefined {
  const id = BOOTSTRAP_USER.exec(spec.username ?? '')?.[1]
  return id === undefined ? undefined : { kind: Secret as Kind, namespace: TOKEN_NAMESPACE, name: tokenSecretName(id) }
}

function tokenOf(registry: Registry, request: Request): StoredToken | undefined {
  const place = tokenPlace(request)
  const entry = place && registry.find(place)
  return entry && readTokenSecret(objectOf(entry))
}

/** Another server took the name or the token's last use after the request was evaluated. */
class LateDenialError extends Error {
  readonly denial: Denial

  constructor(denial: Denial) {
    super(denial.message)
    this.denial = denial
  }
}

/** Idempotent: each use is recorded under the UID of its request. */
async function countUse(registry: Registry, request: Request): Promise<void> {
  const place = tokenPlace(request)
  const { uid = '' } = request.metadata
  const count = (secret: ApiObject): ApiObject => {
    const verdict = evaluateJoinToken(uid, readTokenSecret(secret))
    if (verdict.do === 'deny') throw new LateDenialError(verdict)
    return recordTokenUse(secret, uid)
  }
  if (place) await registry.update(place, count, undefined)
}

/** Registers the key. The machine's certificate is valid only while its key hash is in the Machine's status. */
async function registerMachineKey(registry: Registry, wanted: CsrSubject): Promise<void> {
  const { name, keyHash: hash } = wanted
  const place = { kind: Machine as Kind, namespace: undefined, name }
  const object = { apiVersion: Machine.apiVersion, kind: 'Machine', metadata: { name } }
  if (registry.find(place) === undefined)
    await registry.create(Machine as Kind, undefined, object).catch((error: unknown) => {
      if (!(error instanceof StatusError && error.status.code === 409)) throw error // another server wrote first
    })
  const withKey = (current: ApiObject): ApiObject => {
    const status = (current as Machine).status ?? {}
    const denial = nameTaken(wanted, status.keyHashes)
    if (denial) throw new LateDenialError(denial)
    return status.keyHashes?.includes(hash) ? current : { ...current, status: { ...status, keyHashes: [hash] } }
  }
  await registry.update(place, withKey, 'status')
}

type Decision = Pick<Condition, 'type' | 'reason' | 'message'>

/** A denial or an issued certificate is never overwritten. */
async function decide(
  registry: Registry,
  place: ObjectLocation,
  decision: Decision | undefined,
  certificate: string | undefined,
): Promise<void> {
  const time = timestamp(new Date())
  const change = (current: ApiObject): ApiObject => {
    const { conditions = [], ...status } = (current as Request).status ?? {}
    if (status.certificate !== undefined || conditions.some(({ type }) => type === 'Denied')) return current
    const { type, reason, message } = decision ?? {}
    const isNew = type !== undefined && !conditions.some((one) => one.type === type)
    const added = { type, status: 'True', reason, message, lastUpdateTime: time, lastTransitionTime: time }
    return {
      ...current,
      status: {
        ...status,
        conditions: isNew ? [...conditions, added] : conditions,
        ...(certificate !== undefined && { certificate: Buffer.from(certificate).toString('base64') }),
      },
    }
  }
  await registry.update(place, change, 'status').catch(ignoreStatus(404))
}
