import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../crds/kubernetes/index.ts'
import type { Unit } from '../../../crds/unit/unit.ts'
import type { DiskLevel } from '../../../node-agent/pods/pressure/levels.ts'
import { chooseDiskVictim, isBoundByData } from '../../../node-agent/pods/pressure/policy.ts'
import { addPoint, findFillingDisk, type TrendPoint } from '../../../node-agent/pods/pressure/trend.ts'
import type { Location } from '../../../node-agent/pressure/disk/locations.ts'
import { addSample, explainLoss, hasMoved, type Sample } from '../../../node-agent/pressure/disk/policy.ts'
import { chooseWriter } from '../../../node-agent/pressure/disk/writers.ts'
import { objectOf } from '../../../node-agent/pressure/subjects.ts'

const test = suite('disk writers')
const MIB = 2 ** 20

function levelAt(mebibytes: number): DiskLevel {
  return { device: 1, path: '/data', resource: 'disk', available: mebibytes * MIB, threshold: 1_024 * MIB }
}

const SUSPECTS = ['db', 'app'].map((name) => ({
  subject: { unit: { metadata: { name: `${name}.service`, uid: name }, spec: {} } as Unit },
  listPids: () => [],
}))
const LOCATIONS = [
  ...SUSPECTS.map(({ subject }) => ({ key: subject.unit.metadata.uid, subject, type: 'data' })),
  { key: 'journal', type: 'journal' },
] as Location[]

/** The time in seconds, and then MiB: available, used by `db`, by `app` and by the journal. */
type Row = readonly [number, number, number, number, number?]

/** Judges each sample as the agent does, and returns the first writer. */
function findWriter(rows: readonly Row[], journalUnit?: string): string | undefined {
  let samples: Sample[] = []
  for (const [seconds, available, db, app, journal = 0] of rows) {
    const used = new Map(Object.entries({ db: db * MIB, app: app * MIB, journal: journal * MIB }))
    samples = addSample(samples, { atMs: seconds * 1_000, available: available * MIB, used }, levelAt(available))
    const loss = explainLoss(levelAt(available), samples, LOCATIONS, seconds * 1_000)
    if (loss === undefined || loss.isTolerable) continue
    const writer = chooseWriter(loss, LOCATIONS, SUSPECTS, journalUnit)
    if (writer) return objectOf(writer.subject).metadata.uid
  }
  return undefined
}

function series(count: number, row: (step: number) => Row): Row[] {
  return Array.from({ length: count }, (_, step) => row(step))
}

test('the writer is the workload that grows, not the largest', () => {
  assert.is(findWriter(series(3, (step) => [step, 1_400 - 201 * step, 9_000 + step, 200 * step])), 'app')
})

test('a slow writer is found from many small steps', () => {
  assert.is(findWriter(series(100, (step) => [10 * step, 1_400 - 8 * step, 9_000 + step, 7 * step])), 'app')
})

test('nothing is stopped above the threshold, or while the rest would last for long', () => {
  assert.is(findWriter(series(3, (step) => [step, 9_000 - 2_000 * step, 0, 2_000 * step])), undefined)
  assert.is(findWriter(series(9, (step) => [600 * step, 1_100 - 32 * step, 32 * step, 0])), undefined)
})

test('a database is not blamed for a file of the host, although it has grown before and still does', () => {
  const imported = series(2, (step) => [60 * step, 9_000 - 7_500 * step, 7_500 * step, 0])
  const afterwards = series(4, (step) => [70 + 10 * step, 500 - 16 * step, 7_500 + 16 * step, 0])
  assert.is(findWriter([...imported, ...afterwards]), undefined)
})

test('on a disk that was already short, a database may write until half of the threshold is left', () => {
  const catchUp = (steps: number) => series(steps, (step) => [3 * step, 1_000 - 32 * step, 32 * step, 7_000])
  assert.is(findWriter(catchUp(16)), undefined)
  assert.is(findWriter(catchUp(17)), 'db')
})

test('a database may also write a burst right after a file of the host has made the disk short', () => {
  const withRoom: Row = [0, 9_000, 0, 0]
  const burst = (steps: number) => series(steps, (step) => [60 + 3 * step, 1_000 - 32 * step, 32 * step, 0])
  assert.is(findWriter([withRoom, ...burst(16)]), undefined)
  assert.is(findWriter([withRoom, ...burst(17)]), 'db')
})

test('a writer that takes the little that was left is found', () => {
  assert.is(findWriter(series(2, (step) => [step, 50 - 50 * step, 9_000, 50 * step])), 'app')
})

test('the journal counts for the Unit that floods it, and not for a service of the host', () => {
  const rows = series(2, (step) => [10 * step, 1_100 - 200 * step, step, 0, 199 * step])
  assert.is(findWriter(rows, 'app.service'), 'app')
  assert.is(findWriter(rows, 'ssh.service'), undefined)
})

test('a disk with room is measured again only after a large change', () => {
  const after = (before: number, now: number) =>
    hasMoved(levelAt(now), { atMs: 0, available: before * MIB, used: new Map() })
  assert.equal([after(20_000, 18_000), after(20_000, 15_000), after(1_050, 1_010)], [false, true, true])
})

test('pods are evicted only if that ends the shortage, and never if their data binds them', () => {
  const pod = (volumes: object[] = []) => ({ metadata: {}, spec: { containers: [], volumes } }) as unknown as Pod
  const choose = (available: number, ...sizes: number[]) => {
    const candidates = sizes.map((size) => ({ pod: pod(), usedBytes: size * MIB }))
    const victim = chooseDiskVictim(candidates, { signal: 'nodefs.available', ...levelAt(available) })
    return victim && victim.usedBytes / MIB
  }
  assert.equal([choose(600, 200, 300), choose(600, 200), choose(1_020, 10)], [300, undefined, undefined])
  const volumes = [{ persistentVolumeClaim: {} }, { hostPath: {} }, { emptyDir: {} }]
  assert.equal(
    volumes.map((volume) => isBoundByData(pod([volume]))),
    [true, true, false],
  )
})

test('a steady loss is announced early, and a single download is not', () => {
  const forecast = (minutes: number, available: (minute: number) => number) => {
    let points: readonly TrendPoint[] = []
    for (let minute = 0; minute <= minutes; minute++)
      points = addPoint(points, [levelAt(available(minute))], minute * 60_000)
    return findFillingDisk([levelAt(available(minutes))], points, false)?.message.match(/about ([^;]+)/)?.[1]
  }
  assert.is(
    forecast(3, (minute) => 20_000 - 1_000 * minute),
    '20 minutes',
  )
  assert.is(
    forecast(60, (minute) => 20_000 - 30 * minute),
    '12 hours',
  )
  assert.is(
    forecast(1_500, (minute) => 20_000 - 2 * minute),
    '7 days',
  )
  assert.is(
    forecast(1_500, (minute) => 20_000 - minute),
    undefined,
  )
  assert.is(
    forecast(1_500, (minute) => (minute < 1_499 ? 20_000 : 5_000)),
    undefined,
  )
})

test.run()
