/** How the entries of one incident are merged. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { mergeEntries } from '../../../../api-server/timeline/merge.ts'
import { toTime } from '../../../../api-server/timeline/pages.ts'
import type { TimelineEntry } from '../../../../lib/domain/timeline/api.ts'

const test = suite('timeline merge')
const DOWN = { isDown: true } as const

/** Takes `KIND REASON START-END`, in seconds. */
function problem(text: string, rest: Partial<TimelineEntry> = {}): TimelineEntry {
  const [kind = '', reason = '', start, end] = text.split(/[ -]/)
  const period = { start: toTime(Number(start) * 1_000), end: end ? toTime(Number(end) * 1_000) : undefined }
  return { type: 'Problem', object: { kind, namespace: 'shop', name: 'web' }, reason, summary: '', ...period, ...rest }
}

function expectMerged(entries: readonly TimelineEntry[], expected: readonly TimelineEntry[]): void {
  assert.equal(JSON.parse(JSON.stringify(mergeEntries(entries, 3_600_000))), JSON.parse(JSON.stringify(expected)))
}

test('a crash loop is one entry, with its Service and Ingress', () => {
  const loop = { ...DOWN, cause: 'pod/web-abc-11111: exited' }
  const service = problem('Service CrashLoopBackOff 12-298', { ...DOWN, cause: 'pod/web-abc-22222: exited' })
  const ingress = problem('Ingress CrashLoopBackOff 12-298', loop)
  const entries = [
    problem('Deployment Crashed 0-200', { count: 5 }),
    problem('Deployment CrashLoopBackOff 2-300', loop),
    service,
    ingress,
    problem('Deployment Unavailable 40-45', DOWN),
    problem('Deployment RepeatedFailures 100-900'),
  ]
  const alsoAffected = [service.object, ingress.object]
  expectMerged(entries, [problem('Deployment CrashLoopBackOff 0-300', { ...loop, count: 5, alsoAffected })])
})

test('an OOM kill explains a short outage', () => {
  const kill = { summary: 'ran out of memory', cause: 'its limit is 1Gi' }
  const entries = [problem('Deployment OOMKilled 0-0', kill), problem('Deployment Unavailable 1-3', DOWN)]
  expectMerged(entries, [problem('Deployment OOMKilled 0-3', { ...kill, ...DOWN })])
})

test("a CronJob's failed runs are counted in its ongoing problem", () => {
  const entries = ['JobFailed 0-0', 'Error 1-', 'JobFailed 3600-3600'].map((text) => problem(`CronJob ${text}`))
  expectMerged(entries, [problem('CronJob Error 0-', { count: 2 })])
})

test('waiting for a lost machine is one outage', () => {
  const entries = ['MachineNotReady 0-69', 'Unschedulable 58-81'].map((text) => problem(`Deployment ${text}`, DOWN))
  expectMerged(entries, [problem('Deployment MachineNotReady 0-81', DOWN)])
})

test('another cause or a longer duration keeps its entry', () => {
  const cause = 'machine/m1: not ready'
  const entries = [
    problem('Deployment Crashed 0-900'),
    problem('Deployment Updated 50-50', { type: 'Deployment' }),
    problem('Deployment Unavailable 51-53', DOWN),
    problem('Deployment MachineNotReady 100-200', { cause }),
    problem('Service MachineNotReady 100-', { cause }),
    problem('Ingress CertificateExpired 100-200'),
  ]
  expectMerged(entries, entries)
})

test("several servers' reports of a store outage are one entry", () => {
  const outage = (period: string) => problem(`ControlPlane StoreUnavailable ${period}`)
  expectMerged(['0-20', '2-25', '40-60'].map(outage), ['0-25', '40-60'].map(outage))
})

test('another outage shortens a pause, and a series of crashes does not', () => {
  const pausedUntil = (ms: number) => ({ ...DOWN, pauses: [{ start: toTime(3_000), end: toTime(ms) }] })
  const entries = [
    problem('Deployment Crashed 0-90', { count: 2 }),
    problem('Deployment Error 0-104', pausedUntil(100_000)),
    problem('Deployment Unavailable 90-100', DOWN),
  ]
  expectMerged(entries, [problem('Deployment Error 0-104', { ...pausedUntil(90_000), count: 2 })])
})

test('a failed run stays one entry when its Job is deleted', () => {
  const entries = ['Error 0-11', 'JobFailed 2-2', 'BackoffLimitExceeded 11-'].map((text) => problem(`CronJob ${text}`))
  expectMerged(entries, [problem('CronJob Error 0-')])
})

test('a series of crashes is one entry, with one count and only its downtime', () => {
  const crashes = { count: 5, cause: 'status 3' }
  const entries = [
    problem('Unit Crashed 0-200', crashes),
    problem('Unit Unavailable 0-1', DOWN),
    problem('Unit RepeatedFailures 0-'),
    problem('Unit CrashLoop 50-52', { ...DOWN, cause: 'it was restarted 2 times' }),
    problem('Unit CrashLoop 200-201'),
  ]
  const pause = (start: number, end: number) => ({ start: toTime(start * 1_000), end: toTime(end * 1_000) })
  expectMerged(entries, [
    problem('Unit CrashLoop 0-200', { ...DOWN, ...crashes, pauses: [pause(1, 50), pause(52, 200)] }),
  ])
})

test('a replica that keeps crashing is not hidden by a short outage', () => {
  const problems = [problem('Deployment Error 0-'), problem('Deployment Error 500-510', DOWN)]
  expectMerged([problem('Deployment Crashed 0-900'), ...problems], problems)
})

test('the observed end of an outage joins its reconstructed start', () => {
  const entries = ['MachineRebooted 0-80', 'Unavailable 70-82'].map((text) => problem(`Deployment ${text}`, DOWN))
  expectMerged(entries, [problem('Deployment MachineRebooted 0-82', DOWN)])
})

test('a Service is not listed under an unrelated workload of the same machine', () => {
  const outage = (kind: string, name: string) =>
    problem(`${kind} MachineRebooted 0-46`, { ...DOWN, object: { kind, name }, cause: 'machine/m1: it rebooted' })
  const [tick, web] = [outage('DaemonSet', 'tick'), outage('Deployment', 'web')]
  const dependents = [outage('Service', 'web-http'), outage('Ingress', 'web-http')]
  const ambiguous = outage('Service', 'webmail')
  const alsoAffected = dependents.map(({ object }) => object)
  expectMerged([tick, web, ...dependents, ambiguous], [tick, { ...web, alsoAffected }, ambiguous])
})

test('a run that fails with its machine is one entry, apart from a later failure', () => {
  const lost = ['MachineNotReady 0-116', 'Evicted 18-18', 'JobFailed 19-19', 'BackoffLimitExceeded 116-']
  const later = problem('CronJob JobFailed 600-600')
  const entries = lost.map((text) => problem(`CronJob ${text}`))
  expectMerged([...entries, later], [problem('CronJob MachineNotReady 0-'), later])
})

test('crashes on one machine after another keep their machines and causes', () => {
  const entries = [
    problem('StatefulSet Crashed 0-0', { machine: 'm3', cause: 'pg-1 handed over' }),
    problem('StatefulSet RepeatedFailures 0-'),
    problem('StatefulSet Crashed 120-120', { machine: 'm1', cause: 'pg-0 handed over' }),
  ]
  expectMerged(entries, entries)
})

test('a crash loop on several machines is one entry that names none', () => {
  const crashes = ['m1', 'm2'].map((machine) => problem('Deployment Crashed 0-200', { machine, count: 5 }))
  for (const reason of ['CrashLoopBackOff', 'Unavailable']) {
    const [merged, ...rest] = mergeEntries([...crashes, problem(`Deployment ${reason} 2-300`, { machine: 'm1' })], 0)
    assert.equal([merged?.machine, merged?.count, rest], [undefined, 10, []])
  }
})

test('a machine is taken out of service once for each failure, with all its causes', () => {
  const step = (text: string, cause: string) => problem(`Machine ${text}`, { type: 'Failover', cause })
  const next = [step('HeldBack 20-20', 'probes are lost'), step('Isolated 25-25', 'probes are lost')]
  expectMerged(
    [step('Isolated 0-0', 'it is silent'), step('Isolated 6-6', 'probes are lost'), ...next],
    [step('Isolated 0-0', 'it is silent; then probes are lost'), ...next],
  )
})

test.run()
