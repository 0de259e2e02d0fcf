/**
 * Manual actions on a unit: restart, reload and kill. They apply only to units that Flotilla installed, never to the
 * host's own services. The user is recorded for `flotilla why`.
 */
import type { ServerResponse } from 'node:http'
import { constants } from 'node:os'
import type { ActionResponse, ObservedUnit } from '../../lib/domain/agent-api/observed-unit.ts'
import { sleep, systemClock } from '../../lib/time/clock.ts'
import { KILL_TARGETS, type KillTarget, type UnitDriver } from '../units/driver.ts'

type ActionRequest =
  | { readonly do: 'restart' | 'reload' }
  | { readonly do: 'kill'; readonly signal: NodeJS.Signals; readonly who: KillTarget }

/** The target unit, and the user as authenticated by the API server. */
export interface ActionSubject {
  readonly unitName: string
  /** The Unit object's own name and uid. */
  readonly name: string
  readonly uid: string
  readonly actor: string
}

export interface ActionEvent {
  readonly subject: ActionSubject
  readonly reason: 'RestartedByHand' | 'ReloadedByHand' | 'SignalledByHand'
  readonly message: string
}

type Driver = Pick<UnitDriver, 'installed' | 'observe' | 'restart' | 'reload' | 'signal' | 'invocation' | 'explain'>

/** Longer than systemd's default stop and start timeouts combined. */
const SETTLE_TIMEOUT_MS = 200_000
const POLL_MS = 50
/** A unit that has not begun to start by then has a failed dependency or an unmet condition. */
const BEGIN_WITHIN_MS = 3_000
/** Empty lines keep proxies from closing the idle connection. */
const KEEP_ALIVE_MS = 3_000
const CHANGING = new Set(['activating', 'deactivating', 'reloading', 'refreshing', 'maintenance'])

/** Returns the request, or an error message. */
export function parseAction(query: URLSearchParams): ActionRequest | string {
  const verb = query.get('do')
  if (verb === 'restart' || verb === 'reload') return { do: verb }
  if (verb !== 'kill') return 'do must be restart, reload or kill'
  const signal = signalOf(query.get('signal') ?? 'SIGTERM')
  if (signal === undefined) return `unknown signal ${query.get('signal')}; use a name such as SIGUSR1`
  const who = KILL_TARGETS.find((each) => each === (query.get('who') ?? 'all'))
  return who ? { do: verb, signal, who } : `who must be one of ${KILL_TARGETS.join(', ')}`
}

/** `USR1`, `SIGUSR1` or `10`. */
function signalOf(word: string): NodeJS.Signals | undefined {
  const upper = word.toUpperCase()
  const names = Object.entries(constants.signals) as [NodeJS.Signals, number][]
  return names.find(([name, number]) => name === upper || name === `SIG${upper}` || String(number) === word)?.[0]
}

/** Returns why the action is not allowed, if so. */
export async function checkInstalled(driver: Driver, unitName: string): Promise<string | undefined> {
  if ((await driver.installed()).has(unitName)) return undefined
  return `${unitName} is not installed on this machine by Flotilla`
}

/** Responds once the unit has settled. A client disconnect cancels the wait, but not the action. */
export async function handleAction(
  driver: Driver,
  subject: ActionSubject,
  request: ActionRequest,
  onDone: (event: ActionEvent) => void,
  response: ServerResponse,
  signal: AbortSignal,
): Promise<void> {
  response.writeHead(200, { 'content-type': 'application/json' })
  response.flushHeaders()
  const timer = setInterval(() => response.write('\n'), KEEP_ALIVE_MS)
  try {
    const answer = await performAction(driver, subject, request, onDone, signal)
    response.end(`${JSON.stringify(answer)}\n`)
  } finally {
    clearInterval(timer)
  }
}

function performAction(
  driver: Driver,
  subject: ActionSubject,
  request: ActionRequest,
  onDone: (event: ActionEvent) => void,
  signal: AbortSignal,
): Promise<ActionResponse> {
  if (request.do === 'kill') return kill(driver, subject, request, onDone)
  return request.do === 'reload' ? reload(driver, subject, onDone) : restart(driver, subject, onDone, signal)
}

async function reload(
  driver: Driver,
  subject: ActionSubject,
  onDone: (event: ActionEvent) => void,
): Promise<ActionResponse> {
  const { refused } = await driver.reload(subject.unitName)
  const after = await observeUnit(driver, subject.unitName)
  if (refused !== undefined) return { refused, ...(after && { after }) }
  onDone({ subject, reason: 'ReloadedByHand', message: `reloaded manually by "${subject.actor}"` })
  return after ? { after } : {}
}

async function kill(
  driver: Driver,
  subject: ActionSubject,
  { signal, who }: Extract<ActionRequest, { do: 'kill' }>,
  onDone: (event: ActionEvent) => void,
): Promise<ActionResponse> {
  const { refused } = await driver.signal(subject.unitName, signal, who)
  if (refused !== undefined) return { refused }
  const targetText = who === 'all' ? 'all of its processes' : `its ${who} process`
  onDone({
    subject,
    reason: 'SignalledByHand',
    message: `${signal} sent to ${targetText} manually by "${subject.actor}"`,
  })
  return {}
}

async function restart(
  driver: Driver,
  subject: ActionSubject,
  onDone: (event: ActionEvent) => void,
  signal: AbortSignal,
): Promise<ActionResponse> {
  const { unitName, actor } = subject
  const [before, run] = await Promise.all([observeUnit(driver, unitName), driver.invocation(unitName)])
  const [outcome] = await driver.restart([unitName])
  if (outcome?.refused !== undefined) return { refused: outcome.refused }
  const was = before?.mainPID ? `its PID was ${before.mainPID}` : `it was ${before?.activeState ?? 'unknown'}`
  onDone({ subject, reason: 'RestartedByHand', message: `restarted manually by "${actor}"; ${was}` })
  const after = await waitUntilSettled(driver, unitName, run, signal)
  const seen = { ...(before && { before }), ...(after && { after }) }
  if (after?.activeState !== 'failed') return seen
  return { ...seen, refused: (await driver.explain(unitName)) || `failed: ${after.result}` }
}

async function waitUntilSettled(
  driver: Driver,
  unitName: string,
  run: string,
  signal: AbortSignal,
): Promise<ObservedUnit | undefined> {
  const begunMs = performance.now()
  for (;;) {
    // Read the invocation first, so that the state is never older than it and never from between two runs.
    const now = await driver.invocation(unitName)
    const seen = await observeUnit(driver, unitName)
    const waitedMs = performance.now() - begunMs
    const isAtRest = !CHANGING.has(seen?.activeState ?? '')
    const hasBegun = now !== run || (waitedMs > BEGIN_WITHIN_MS && seen?.activeState !== 'active')
    if ((isAtRest && hasBegun) || waitedMs > SETTLE_TIMEOUT_MS || signal.aborted) return seen
    await sleep(systemClock, POLL_MS, signal)
  }
}

async function observeUnit(driver: Driver, unitName: string): Promise<ObservedUnit | undefined> {
  return (await driver.observe([unitName])).get(unitName)
}
