/** Upgrades one host: sends it the package and its health gates, and reports what the host decides. */
import { UpdatePolicy } from '../../../crds/index.ts'
import { durationOr } from '../../../crds/kind/duration.ts'
import { isApiError } from '../../../lib/client/api-error.ts'
import { CONTROL_PLANE_PATH, type MemberReport } from '../../../lib/server-api/control-plane.ts'
import { sleep, systemClock } from '../../../lib/time/clock.ts'
import { type CheckSettings, readTrialSettings } from '../../../lib/update/health-gates.ts'
import { assignMachines } from '../../../lib/update/reboot-membership.ts'
import { describeFailure } from '../client/api.ts'
import { retryTransient } from '../client/retry.ts'
import type { Session } from '../client/session.ts'
import { printable } from '../terminal/output.ts'
import { query, runScript, type ScriptCall } from './hosts.ts'
import { type Host, isServer, type Target } from './plan.ts'
import { list, listWorkloads } from './workloads.ts'

export type Rollout = Session & Pick<CheckSettings, 'soakMs' | 'timeoutMs'>

type Failure = 'unchanged' | 'rolled-back' | 'failed' | 'unknown'
export type Outcome = 'upgraded' | Failure

const FAILURE_MESSAGES: Readonly<Record<Failure, string>> = {
  unchanged: 'was left unchanged',
  'rolled-back': 'rolled back to its previous version, because the new one failed',
  failed: 'is unhealthy and could not roll back; see "journalctl -u flotilla-upgrade" there',
  unknown: 'reported no result; if it was installing, it finishes or rolls back by itself',
}

/** Each of these that is True before the upgrade must be True after it. */
const PRESERVED_CONDITIONS = ['Ready', 'NetworkReady', 'IngressReady']
/** For the control plane to recover from a server's restart, and for a health check to start and end. */
const GRACE_MS = 30_000
const MEMBERS_POLL_MS = 1_000
const UPLOAD_TIMEOUT_MS = 1_800_000
const INSTALL_AND_ROLLBACK_MS = 360_000
const MIB = 1024 * 1024

/** Prints the outcome. Never rejects. */
export async function upgradeHost(rollout: Rollout, host: Target): Promise<Outcome> {
  const { out, signal } = rollout
  let mayHaveStarted = false
  try {
    const settings = await prepare(rollout, host)
    await out.line(`${host.name}: copying the package`)
    mayHaveStarted = true
    const { code, stdout, stderr } = await runScript(rollout, host, startCall(host, settings))
    if (code !== 0) return reportFailure(rollout, host, 'unchanged', stdout + stderr)
    await out.line(`${host.name}: installing ${host.file.version} and checking its health`)
    return await waitForResult(rollout, host, healthCheckLimitMs(settings))
  } catch (error) {
    if (signal.aborted) return 'unknown'
    return reportFailure(rollout, host, mayHaveStarted ? 'unknown' : 'unchanged', describeFailure(error))
  }
}

/** Waits for an upgrade that has started, and prints its outcome. `checkMs` is the limit of its health check. */
export async function waitForResult(session: Session, host: Host, checkMs: number): Promise<Outcome> {
  const result = await query(session, host, { args: ['result'], timeoutMs: checkMs + INSTALL_AND_ROLLBACK_MS })
  const [outcome, ...causeLines] = result.trim().split('\n') as [Outcome, ...string[]]
  if (outcome !== 'upgraded') return reportFailure(session, host, outcome, causeLines.join('\n'))
  await session.out.line(`${host.name}: upgraded and healthy`)
  return outcome
}

/** Waits until the quorum can spare the host, and reads the settings of its health check. */
function prepare(rollout: Rollout, host: Target): Promise<CheckSettings> {
  const untilMs = performance.now() + GRACE_MS
  const attempt = async (): Promise<CheckSettings> => {
    if (isServer(host)) await waitForAllMembers(rollout, untilMs)
    return readCheckSettings(rollout, host)
  }
  // A request that times out takes as long as the grace period, and must still be retried.
  return retryTransient(rollout.signal, attempt, { untilMs: untilMs + GRACE_MS })
}

async function waitForAllMembers(session: Session, untilMs: number): Promise<void> {
  for (;;) {
    const members = await listEtcdMembers(session)
    const down = members.find(({ answers }) => !answers)
    if (down === undefined) return
    if (performance.now() > untilMs) throw new Error(`etcd member ${down.name} is down; see "flotilla cluster status"`)
    await sleep(systemClock, MEMBERS_POLL_MS, session.signal)
  }
}

/** Empty if the servers do not manage etcd. */
async function listEtcdMembers({ api, signal }: Session): Promise<readonly MemberReport[]> {
  try {
    const { value } = await api.request('GET', `${CONTROL_PLANE_PATH}/members`, { signal })
    return (value as { members: MemberReport[] }).members
  } catch (error) {
    if (isApiError(error, 404)) return []
    throw error
  }
}

/** The host's health gates, and the state that they compare with. */
async function readCheckSettings(rollout: Rollout, host: Target): Promise<CheckSettings> {
  const trialSettings = readTrialSettings(await findPolicy(rollout, host))
  const conditionGates = (host.machine?.status?.conditions ?? [])
    .filter(({ type, status }) => status === 'True' && PRESERVED_CONDITIONS.includes(type))
    .map(({ type }) => ({ condition: type }))
  const machine = host.machine?.metadata.name
  const workloads = await listWorkloads(rollout, machine)
  const running = workloads.filter(({ isRunning }) => isRunning).map(({ name }) => name)
  return {
    ...trialSettings,
    gates: [...conditionGates, ...trialSettings.gates],
    before: { running, failedUnits: [] },
    timeoutMs: rollout.timeoutMs,
    soakMs: rollout.soakMs,
    machine,
    isServer: isServer(host),
  }
}

async function findPolicy(session: Session, { machine }: Host): Promise<UpdatePolicy | undefined> {
  const policies = await list(session, UpdatePolicy)
  const members = assignMachines(policies, machine ? [machine] : [])
  return policies.find(({ metadata }) => members.get(metadata.name)?.machines.length)
}

function healthCheckLimitMs({ gates, timeoutMs, soakMs }: CheckSettings): number {
  const gateTimeoutsMs = gates.map(({ timeout }) => durationOr(timeout, 0))
  return Math.max(timeoutMs, ...gateTimeoutsMs) + soakMs + GRACE_MS
}

/** The arguments and input of `start` in upgrade-host.sh. */
function startCall({ file, migratesStore }: Target, settings: CheckSettings): ScriptCall {
  // The previous version exists twice while it is repacked.
  const neededMiB = Math.ceil((file.content.length + 2 * file.installedBytes) / MIB)
  const checkSeconds = Math.ceil(healthCheckLimitMs(settings) / 1_000)
  const canRollBack = !migratesStore
  return {
    args: ['start', file.version, file.sha256, neededMiB, checkSeconds, canRollBack].map(String),
    input: [Buffer.from(`${JSON.stringify(settings)}\n`), file.content],
    timeoutMs: UPLOAD_TIMEOUT_MS,
  }
}

function reportFailure({ out }: Session, host: Host, failure: Failure, cause: string): Failure {
  const lines = `error: ${host.name} ${FAILURE_MESSAGES[failure]}:\n${cause}`.trimEnd().split('\n')
  out.note(lines.map(printable).join('\n  '))
  return failure
}
