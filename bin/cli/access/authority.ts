/** `flotilla ca`: online CA rotation. */

import { FORCE_FINISH_ANNOTATION } from '../../../crds/keys/access.ts'
import { humanDuration } from '../../../crds/kind/age.ts'
import { parseTimeoutMs } from '../../../crds/kind/duration.ts'
import type { Secret } from '../../../crds/kubernetes/index.ts'
import type { Machine } from '../../../crds/machine/machine.ts'
import { ignoreApiError, isAuthenticationFailure } from '../../../lib/client/api-error.ts'
import { retryOnConflict } from '../../../lib/client/conflicts.ts'
import { MACHINES, SECRETS } from '../../../lib/client/resources.ts'
import {
  buildCaRotationSecret,
  CA_ROTATION_NAMESPACE,
  CA_ROTATION_SECRET,
  type CaRotation,
  describeLockout,
  encodeCaRotation,
  hasReachedStage,
  NEW_CA_ROTATION,
  readCaRotation,
  usesNewCa,
} from '../../../lib/domain/access/ca-rotation.ts'
import { hasFeature } from '../../../lib/domain/operations/client/fleet-info.ts'
import { follow } from '../../../lib/domain/operations/client/follow.ts'
import {
  createObject,
  listObjects,
  readObjectIfExists,
  updateObject,
} from '../../../lib/domain/operations/client/objects.ts'
import type { Session } from '../client/session.ts'
import type { OutputOptions } from '../terminal/options.ts'
import { tablePrinter } from '../terminal/table.ts'
import {
  createWaitReporter,
  describeUnreachable,
  findUnreachable,
  formatLagging,
  readRotationServers,
} from './rotation-servers.ts'

const REPORT_INTERVAL_MS = 5_000
const MAX_UPDATE_ATTEMPTS = 10
const LOST_SERVER_REMEDY =
  'a server that is down blocks the rotation: "flotilla etcd status" lists it. Start it or, if it is lost, run "flotilla machine remove NAME --force"'
const KUBECONFIG_STEPS = [
  'before you finish, update the kubeconfigs:',
  "  the administrator's: copy /var/lib/flotilla/kubeconfig from a server again, and set the server's address with: kubectl config set-cluster flotilla --server https://HOST:6443",
  '  one with a token: run "flotilla version" with it; or copy pki/ca.crt from that directory, and run: kubectl config set-cluster flotilla --certificate-authority ca.crt --embed-certs',
].join('\n')

interface WaitOptions {
  /** A duration. Without one, or with 0, there is no limit. */
  readonly timeout?: string
}

const timeoutMsOf = ({ timeout = '0' }: WaitOptions): number => parseTimeoutMs(timeout)

/** Resolves when every server signs with the new CA, and has therefore rewritten the administrator's kubeconfig. */
export async function rotateCa(session: Session, options: WaitOptions): Promise<void> {
  const { api, out, signal } = session
  const timeoutMs = timeoutMsOf(options)
  const previous = await readRotationSecret(session)
  if (previous && hasReachedStage(readCaRotation(previous).stage, 'serving'))
    throw new Error('the previous CA rotation is still finishing; retry when "flotilla ca status" shows none')
  const secret = buildCaRotationSecret(NEW_CA_ROTATION)
  await createObject(api, SECRETS, secret, { signal }).catch(ignoreApiError(409))
  const rotation = await waitForRotation(session, isSigningEverywhere, timeoutMs)
  if (typeof rotation === 'string') return reportEnd(session, rotation)
  // Saves the new CA in a kubeconfig with a token. If this fails, the next command does it.
  await api.refreshServers().catch(() => undefined)
  await out.line(
    `CA ${rotation.authorities[0]} now signs certificates; the old CA is trusted until "flotilla ca finish"`,
  )
  out.note('machines renew their certificates automatically; check with: flotilla ca status')
  out.note(KUBECONFIG_STEPS)
}

/** Stops trusting the old CA. Rejects if that would lock out a machine, unless forced. */
export async function finishCaRotation(
  session: Session,
  { force = false, ...options }: WaitOptions & { readonly force?: boolean },
): Promise<void> {
  const timeoutMs = timeoutMsOf(options)
  // Servers record their progress in the same Secret, so conflicts are expected.
  const rotation = await retryOnConflict(MAX_UPDATE_ATTEMPTS, () => advanceToServing(session, force))
  const end = await waitForRotation(session, () => false, timeoutMs)
  // A rejection shows that one server has switched, but says nothing about the others.
  const isComplete = end === 'complete' || Object.keys(rotation.servers).length === 1
  await reportEnd(session, isComplete ? 'complete' : 'rejected')
}

/** `rejected`: the kubeconfig depends on the old CA, so the rest of the rotation cannot be observed. */
type RotationEnd = 'complete' | 'rejected'

async function reportEnd({ out }: Session, end: RotationEnd): Promise<void> {
  if (end === 'complete') return out.line('the old CA is no longer trusted')
  await out.line('the servers are dropping the old CA')
  out.note(
    "this kubeconfig depends on the old CA and no longer works; copy the new one from a server's data directory, then check with: flotilla ca status",
  )
}

/** Does nothing if the rotation is already in that stage or a later one. Returns the state that it found. */
async function advanceToServing(session: Session, force: boolean): Promise<CaRotation> {
  const secret = await readRotationSecret(session)
  if (secret === undefined) throw new Error('no CA rotation is in progress; start one with: flotilla ca rotate')
  const rotation = readCaRotation(secret)
  if (!hasReachedStage(rotation.stage, 'signing')) {
    const servers = await readRotationServers(session, rotation)
    const cause = `not all servers trust the new CA yet: waiting for ${formatLagging(servers)}`
    throw new Error([cause, ...findUnreachable(servers).map(describeUnreachable)].join('\n'))
  }
  if (rotation.stage !== 'signing') return rotation
  if (!(await hasFeature(session, 'AccessRevocation'))) await checkForOlderServer(session, rotation, force)
  const annotations = { ...secret.metadata.annotations, [FORCE_FINISH_ANNOTATION]: String(force) }
  const data = encodeCaRotation({ ...rotation, stage: 'serving' })
  const advanced = { ...secret, metadata: { ...secret.metadata, annotations }, data }
  await updateObject(session.api, SECRETS, advanced, { signal: session.signal })
  return rotation
}

/** A server of release 0.4.0 has no admission rule for rotations. */
async function checkForOlderServer(session: Session, rotation: CaRotation, force: boolean): Promise<void> {
  const lockout = force ? undefined : describeLockout(await listMachines(session), rotation)
  if (lockout) throw new Error(lockout)
  session.out.note('warning: the tokens in "flotilla user list" and "flotilla token list" stay valid')
}

export async function caRotationStatus(session: Session, { output }: OutputOptions): Promise<void> {
  const { out } = session
  const secret = await readRotationSecret(session)
  const progress = secret && (await readProgress(session, readCaRotation(secret)))
  if (output === 'json') return out.json(progress ?? { inProgress: false, servers: [], machines: [], users: [] })
  if (progress === undefined) return out.line('no CA rotation is in progress')
  const { stage, servers, machines, users } = progress
  const rows = [
    ...servers.map(({ name, upToDate }) => [`server/${name}`, upToDate ? 'follows' : 'waits']),
    ...machines.map(({ name, usesNewCA }) => [`machine/${name}`, usesNewCA ? 'new' : 'old']),
    ...users.map(({ name, lastUsedOldCA }) => [
      `user/${name}`,
      `old, ${humanDuration(Date.now() - Date.parse(lastUsedOldCA))} ago`,
    ]),
  ]
  const columns = ['who', 'authority'].map((name) => ({ name }))
  await out.write(tablePrinter(columns, { paint: out.paint }).print(rows.map((cells) => ({ cells }))))
  out.note(NEXT_STEPS[stage])
  for (const name of findUnreachable(servers)) out.note(describeUnreachable(name))
}

async function readProgress(session: Session, rotation: CaRotation) {
  const { stage, clients } = rotation
  const machines = await listMachines(session)
  // Machines and system components renew their own certificates.
  const users = Object.entries(clients).filter(([name]) => !name.includes(':'))
  return {
    inProgress: true,
    stage,
    servers: await readRotationServers(session, rotation),
    machines: machines.map((machine) => ({ name: machine.metadata.name, usesNewCA: usesNewCa(machine, rotation) })),
    users: users.map(([name, lastUsedOldCA]) => ({ name, lastUsedOldCA })),
  }
}

const NEXT_STEPS: Readonly<Record<CaRotation['stage'], string>> = {
  wanted: 'the new CA is being created',
  trusted: 'the new CA starts signing once every server trusts it',
  signing: `both CAs are trusted; ${KUBECONFIG_STEPS}\nthen run: flotilla ca finish`,
  serving: 'the old CA is dropped once every server has switched',
  alone: 'the old CA is dropped once every server has switched',
}

async function readRotationSecret({ api, signal }: Session): Promise<Secret | undefined> {
  return await readObjectIfExists(api, SECRETS, CA_ROTATION_SECRET, { namespace: CA_ROTATION_NAMESPACE, signal })
}

async function listMachines({ api, signal }: Session): Promise<readonly Machine[]> {
  const { items } = await listObjects(api, MACHINES, { signal })
  return items
}

const isSigningEverywhere = ({ stage, servers }: CaRotation): boolean =>
  [stage, ...Object.values(servers)].every((reached) => hasReachedStage(reached, 'signing'))

/** Waits until `condition` holds or the rotation ends. */
async function waitForRotation(
  session: Session,
  condition: (rotation: CaRotation) => boolean,
  timeoutMs: number,
): Promise<CaRotation | RotationEnd> {
  const reportWait = createWaitReporter(session)
  let nextReportMs = REPORT_INTERVAL_MS
  return await follow<CaRotation | RotationEnd, CaRotation | RotationEnd>(session, {
    subject: 'the rotation',
    read: () => readRotationState(session),
    check: async (state, { elapsedMs }) => {
      if (typeof state === 'string' || condition(state)) return state
      if (elapsedMs < nextReportMs) return undefined
      nextReportMs = elapsedMs + REPORT_INTERVAL_MS
      await reportWait(state)
      return undefined
    },
    timeoutMs,
    onTimeout: async (state) => {
      if (typeof state === 'string') return state
      const lagging = formatLagging(await readRotationServers(session, state))
      throw new Error(`timed out waiting for ${lagging}; ${LOST_SERVER_REMEDY}. Then repeat this command`)
    },
    continuation: { follow: 'flotilla ca status' },
  })
}

async function readRotationState(session: Session): Promise<CaRotation | RotationEnd> {
  try {
    const secret = await readRotationSecret(session)
    return secret ? readCaRotation(secret) : 'complete'
  } catch (error) {
    if (isAuthenticationFailure(error)) return 'rejected'
    throw error
  }
}
