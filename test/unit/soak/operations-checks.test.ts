import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ApplicationName } from '../../soak/operations/applications.ts'
import { type Check, JUDGES } from '../../soak/operations/checks/index.ts'
import type {
  CommandResult,
  Evidence,
  HttpResult,
  Notification,
  PlayedStep,
  RestoredBackup,
} from '../../soak/operations/evidence.ts'

const test = suite('the checks of the operations test')

const span = (fromS: number, toS = fromS) => ({ fromMs: fromS * 1_000, toMs: toS * 1_000 })
const NOTHING = { steps: [], requests: [], stops: [], readings: [], backups: [], commands: [], effects: [] }
const EMPTY: Evidence = { leaseMs: 8_000, notifyAfterMs: 5_000, ...NOTHING, notifications: [], reports: [] }

function problemsOf(check: Check, evidence: Partial<Evidence>): string {
  return JUDGES[check]({ ...EMPTY, ...evidence }).problems.join('\n')
}

function step(fromS: number, toS: number, more: Partial<PlayedStep> = {}): PlayedStep {
  const calm = { hasCrash: false, hasReboot: false, hasEvictions: false, lostStores: [], failures: [], load: 1 }
  return { number: 1, name: 'drain', ...span(fromS, toS), ...calm, ...more }
}

function command(more: Partial<CommandResult>): CommandResult {
  return { step: 1, text: 'flotilla drain host1', expects: 'success', exitCode: 0, output: '', ...span(0), ...more }
}

function request(application: ApplicationName, atS: number, more: Partial<HttpResult> = {}): HttpResult {
  return { application, host: 'host1', ...span(atS), ...more }
}

/** Row N is acknowledged at second N. */
const WRITES = [10, 20, 30, 40].map((row) => request('db', row, { row }))
const reading = (atS: number, rows: number[]) => ({ store: 'db' as const, ...span(atS), rows })

/** Restores the backup of second 15, in a step from second 25 to 35. */
function restoreOf(volume: string): Partial<Evidence> {
  const output = `${volume}: restoring the backup of 1970-01-01T00:00:15Z, taken on host1\n`
  return { requests: WRITES, steps: [step(25, 35)], commands: [command({ output, ...span(25, 26) })] }
}

test('every check fails without evidence', () => {
  for (const check of Object.keys(JUDGES) as Check[]) assert.match(problemsOf(check, {}), /^no .* recorded/)
})

test('rows: an acknowledged row must be in every later reading', () => {
  const requests = [...WRITES, request('db', 41, { row: 41, error: 'status 503' })]
  assert.is(problemsOf('rows', { requests, readings: [reading(25, [10, 20]), reading(50, [10, 20, 30, 40])] }), '')
  assert.match(problemsOf('rows', { requests, readings: [reading(50, [10, 30, 40])] }), 'db lacks 1 acknowledged rows')
})

test('rows: a revert accounts for the rows since the last use of its copy', () => {
  const volume = 'pvc/default/wal-db-0'
  const output = `${volume}: switching back to the copy pvc-1 on host1, last used at 1970-01-01T00:00:15Z\n`
  const revert = { ...restoreOf(volume), commands: [command({ output, ...span(25, 26) })] }
  assert.is(problemsOf('rows', { ...revert, readings: [reading(50, [10, 40])] }), '')
  assert.match(problemsOf('rows', { ...revert, readings: [reading(50, [40])] }), 'from 10 at')
})

test('rows: a restore accounts only for the rows of its store, from its backup to its end', () => {
  const restore = restoreOf('pvc/default/wal-db-0')
  assert.is(problemsOf('rows', { ...restore, readings: [reading(50, [10, 40])] }), '')
  assert.match(problemsOf('rows', { ...restore, readings: [reading(50, [40])] }), 'from 10 at')
  assert.match(problemsOf('rows', { ...restore, readings: [reading(50, [10])] }), 'from 40 at')
  assert.match(problemsOf('rows', { ...restore, readings: [reading(22, [10])] }), 'from 20 at')
  assert.match(
    problemsOf('rows', { ...restoreOf('unit/ledger.service'), readings: [reading(50, [10, 40])] }),
    'lacks 2',
  )
})

test('rows: neither a crash nor a restore accounts for a row of the replicated database', () => {
  const requests = WRITES.map((write) => ({ ...write, application: 'shop' as const }))
  const evidence = { ...restoreOf('pvc/shop/data-pg-0'), requests, steps: [step(25, 35, { hasCrash: true })] }
  const judge = (rows: number[]): string =>
    problemsOf('rows', { ...evidence, readings: [{ ...reading(50, rows), store: 'shop' }] })
  assert.is(judge([10, 20, 30, 40]), '')
  assert.match(judge([10, 20, 40]), 'shop lacks 1 acknowledged rows')
})

test('backups: each must start, and have the rows from before its snapshot', () => {
  const judge = (rows: number[], more: Partial<RestoredBackup> = {}, steps: PlayedStep[] = []): string =>
    problemsOf('backups', { requests: WRITES, steps, backups: [{ ...reading(25, rows), snapshots: ['a1'], ...more }] })
  assert.is(judge([10, 20]), '')
  assert.match(judge([10]), '(a1) lacks 1 acknowledged rows')
  assert.match(judge([], { error: 'no checkpoint' }), 'does not restore to a database that starts: no checkpoint')
  assert.is(judge([], {}, [step(21, 30, { lostStores: ['db'] })]), '')
  assert.match(judge([], {}, [step(21, 30, { lostStores: ['ledger'] })]), 'lacks 2')
})

test('requests: a crash excuses a failed request to a replicated application', () => {
  const requests = [request('slow', 1), request('db', 12, { error: 'down' }), request('web', 15, { error: 'reset' })]
  assert.match(problemsOf('requests', { requests, steps: [step(10, 20)] }), /^1 requests to web in step 1 .*reset$/)
  assert.is(problemsOf('requests', { requests, steps: [step(10, 20, { hasCrash: true })] }), '')
  assert.match(problemsOf('requests', { requests, steps: [step(10, 14, { hasCrash: true })] }), 'to web')
})

test('requests: a stop excuses only its own application, and only while it lasts', () => {
  const requests = [request('slow', 1), request('web', 15, { error: 'status 503' })]
  const judge = (application: ApplicationName, toS: number): string =>
    problemsOf('requests', { requests, stops: [{ application, ...span(10, toS) }] })
  assert.is(judge('web', 20), '')
  assert.match(judge('web', 14), 'to web')
  assert.match(judge('notes', 20), 'to web')
})

test("requests: an eviction excuses only brief errors of the shop's database, and nothing an empty name", () => {
  const judge = (failure: Partial<HttpResult>, more: Partial<PlayedStep>, recoveryS = 18): string =>
    problemsOf('requests', {
      requests: [request('shop', 1), request('shop', 15, failure), request('shop', recoveryS)],
      steps: [step(10, 20, more)],
    })
  assert.is(judge({ error: 'status 500' }, { hasEvictions: true }), '')
  assert.match(judge({ error: 'status 500' }, { hasEvictions: true }, 50), 'to shop')
  assert.match(judge({ error: 'status 500' }, {}), 'to shop')
  assert.match(judge({ error: 'status 500', application: 'web' }, { hasEvictions: true }), 'to web')
  assert.match(judge({ error: 'ECONNREFUSED' }, { hasEvictions: true }), 'to shop')
  assert.match(judge({ error: 'ENODATA', host: undefined }, { hasCrash: true }), 'through DNS: ENODATA')
})

test('commands: exit codes, effects and remedies must be as promised', () => {
  const effect = { step: 1, command: 'flotilla drain host1', subject: 'pods', expected: 'none', observed: 'none' }
  const judge = (more: Partial<CommandResult>): string =>
    problemsOf('commands', { effects: [effect], commands: [command(more)] })
  assert.is(judge({}), '')
  assert.is(judge({ expects: 'any', exitCode: 1 }), '')
  assert.is(judge({ expects: 'report', exitCode: 3 }), '')
  assert.match(judge({ expects: 'report', exitCode: 1, output: 'error: not found' }), 'exited with 1')
  assert.match(judge({ expects: 'any', exitCode: 124 }), 'did not finish')
  assert.match(judge({ expects: 'failure' }), 'cannot have succeeded')
  assert.match(judge({ exitCode: 1, remedyFor: 'flotilla apply' }), 'the remedy "flotilla drain host1" for')
  assert.match(problemsOf('commands', { effects: [{ ...effect, observed: 'web' }] }), '"web" instead of "none"')
  assert.match(problemsOf('commands', { effects: [effect], steps: [step(0, 1, { failures: ['stuck'] })] }), 'stuck')
})

function message(type: string, atS: number, object: string): Notification {
  return { type, atMs: atS * 1_000, id: object, object, text: `${type.toUpperCase()}: ${object} has failed` }
}

/** The ledger is down from second 100. */
function judgeOutage(seconds: number, more: Partial<Evidence>): string {
  const failures = [100, 100 + seconds].map((atS) => request('ledger', atS, { error: 'status 503' }))
  const { notifications = [], reports = [{ ...span(0), output: '' }] } = more
  const requests = [request('ledger', 99), ...failures, request('ledger', 400)]
  const tested = [message('test', 0, 'fleet'), ...notifications]
  return problemsOf('alerts', { ...more, requests, reports, notifications: tested })
}

test('alerts: a long outage needs an open problem of its application or of a machine', () => {
  const sent = (object: string, atS = 120) => ({ notifications: [message('problem', atS, object)] })
  assert.is(judgeOutage(40, {}), '')
  assert.match(judgeOutage(60, {}), 'ledger was down for 60 s')
  assert.is(judgeOutage(60, sent('unit/ledger.service')), '')
  assert.is(judgeOutage(60, sent('machine/host1')), '')
  assert.match(judgeOutage(60, sent('statefulset/default/db')), 'not sent')
  assert.match(judgeOutage(60, sent('unit/ledger.service', 300)), 'not sent')
  const earlier = [message('problem', 10, 'unit/ledger.service'), message('resolved', 20, 'unit/ledger.service')]
  assert.match(judgeOutage(60, { notifications: earlier }), 'not sent')
})

test('alerts: an application that its owner has stopped has no outage', () => {
  assert.is(judgeOutage(60, { stops: [{ application: 'ledger', ...span(100, 160) }] }), '')
  assert.match(judgeOutage(60, { stops: [{ application: 'web', ...span(100, 160) }] }), 'not sent')
})

test('alerts: a crash extends the time for a message, and a reboot needs none', () => {
  const crash = { steps: [step(90, 400, { hasCrash: true })] }
  assert.is(judgeOutage(100, crash), '')
  assert.match(judgeOutage(200, crash), 'not sent')
  assert.is(judgeOutage(200, { steps: [step(90, 400, { hasReboot: true })] }), '')
})

test('alerts: "no problems found" is wrong during an outage that the report does not list as in progress', () => {
  const judge = (atS: number, output: string): string => judgeOutage(40, { reports: [{ ...span(atS), output }] })
  const inProgress = (object: string): string => `In progress\n  ${object}: starting\n\nno problems found\n`
  assert.match(judge(120, 'no problems found\n'), 'but ledger had been down')
  assert.match(judge(120, inProgress('deployment/board/web')), 'but ledger had been down')
  assert.is(judge(120, inProgress('unit/ledger.service')), '')
  assert.is(judge(105, 'no problems found\n'), '')
  assert.is(judge(150, 'no problems found\n'), '')
  assert.is(judge(120, 'unit/ledger.service has failed\n'), '')
})

test.run()
