import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { isTimeZone } from '../../../../crds/kind/time-zone.ts'
import { parseSchedule } from '../../../../crds/kubernetes/cron-schedule.ts'
import { nextRunMs } from '../../../../lib/domain/backups/schedule.ts'

const test = suite('schedules of CronJobs')

/** Schedule, time zone, reference time and the next start times. */
const rows: readonly [string, string | undefined, string, ...string[]][] = [
  ['*/20 * * * *', undefined, '2026-01-01T00:00:00Z', '2026-01-01T00:20:00Z', '2026-01-01T00:40:00Z'],
  ['5/25 8 * * *', undefined, '2026-01-01T08:05:00Z', '2026-01-01T08:30:00Z', '2026-01-01T08:55:00Z'],
  ['0 9-17/4 * jan,DEC mon-fri', undefined, '2026-01-02T17:00:01Z', '2026-01-05T09:00:00Z', '2026-01-05T13:00:00Z'],
  ['@hourly', undefined, '2026-01-01T00:59:59.999Z', '2026-01-01T01:00:00Z'],
  ['@weekly', undefined, '2026-01-01T00:00:00Z', '2026-01-04T00:00:00Z'],
  ['@yearly', undefined, '2026-01-01T00:00:00Z', '2027-01-01T00:00:00Z'],
  ['@every 1m30s', undefined, '2026-01-01T00:00:00Z', '2026-01-01T00:01:30Z', '2026-01-01T00:03:00Z'],
  // The 13th, and every Friday.
  ['0 0 13 * fri', undefined, '2026-01-08T00:00:00Z', '2026-01-09T00:00:00Z', '2026-01-13T00:00:00Z'],
  ['0 0 29 2 *', undefined, '2026-01-01T00:00:00Z', '2028-02-29T00:00:00Z', '2032-02-29T00:00:00Z'],
  ['0 9 * * *', 'Asia/Kolkata', '2026-01-01T00:00:00Z', '2026-01-01T03:30:00Z'],
  // Daylight saving time starts: 02:30 is skipped.
  ['30 2 * * *', 'Europe/Berlin', '2026-03-28T00:00:00Z', '2026-03-28T01:30:00Z', '2026-03-30T00:30:00Z'],
  ['0 * * * *', 'Europe/Berlin', '2026-03-29T00:00:00Z', '2026-03-29T01:00:00Z', '2026-03-29T02:00:00Z'],
  ['0 0 * * *', 'Europe/Berlin', '2026-03-28T12:00:00Z', '2026-03-28T23:00:00Z', '2026-03-29T22:00:00Z'],
  // Daylight saving time ends: 02:30 occurs twice.
  ['30 2 * * *', 'Europe/Berlin', '2026-10-24T12:00:00Z', '2026-10-25T00:30:00Z', '2026-10-25T01:30:00Z'],
  ['0 0 * * *', 'Europe/Berlin', '2026-10-24T12:00:00Z', '2026-10-24T22:00:00Z', '2026-10-25T23:00:00Z'],
  // Half an hour, and a day without midnight.
  ['15 2 * * *', 'Australia/Lord_Howe', '2026-10-02T15:45:00Z', '2026-10-04T15:15:00Z'],
  ['0 0 * * *', 'Africa/Cairo', '2026-04-22T22:00:00Z', '2026-04-24T21:00:00Z'],
]
for (const [schedule, timeZone, after, ...expected] of rows)
  test(`${schedule} ${timeZone ?? 'UTC'} after ${after}`, () => {
    const parsed = parseSchedule(schedule, timeZone)
    if (typeof parsed === 'string') throw new Error(parsed)
    let atMs: number | undefined = Date.parse(after)
    for (const start of expected) {
      atMs = parsed.next(atMs ?? Number.NaN)
      assert.is(atMs === undefined ? 'never' : new Date(atMs).toISOString().replace('.000', ''), start)
    }
  })

test('a schedule with an impossible date never fires', () => {
  const parsed = parseSchedule('0 0 30 2 *')
  assert.is(typeof parsed === 'string' ? parsed : parsed.next(Date.UTC(2026, 0, 1)), undefined)
})

const wrong: readonly [string, RegExp][] = [
  ['TZ=UTC * * * * *', /use timeZone/],
  ['@reboot', /unrecognized descriptor: @reboot/],
  ['* * * *', /expected exactly 5 fields, found 4/],
  ['60 * * * *', /"60" is not a valid minute/],
  ['* * * * 7', /"7" is not a valid day of week/],
  ['*/0 * * * *', /"\*\/0" is not a valid minute/],
  ['9-5 * * * *', /"9-5" is not a valid minute/],
  ['1-2-3 * * * *', /is not a valid minute/],
  ['* * , * *', /is not a valid day of month/],
]
for (const [schedule, why] of wrong)
  test(`refuses ${schedule}`, () => assert.match(String(parseSchedule(schedule)), why))

test('time zones are recognized by name', () => {
  assert.equal(['Europe/Berlin', 'UTC', 'Mars/Base', ''].map(isTimeZone), [true, true, false, false])
})

test('a backup whose time daylight saving skips runs once, when the clock jumps', () => {
  for (const [schedule, timeZone, after, jump, following] of [
    ['30 2 * * *', 'Europe/Berlin', '2026-03-28T01:30Z', '2026-03-29T01:00Z', '2026-03-30T00:30Z'],
    ['0 2 * * 0', 'America/New_York', '2026-03-01T07:00Z', '2026-03-08T07:00Z', '2026-03-15T06:00Z'],
    ['15 2 * * *', 'Australia/Lord_Howe', '2026-10-02T15:45Z', '2026-10-03T15:30Z', '2026-10-04T15:15Z'],
    ['0 0 * * 5', 'Africa/Cairo', '2026-04-20T00:00Z', '2026-04-23T22:00Z', '2026-04-30T21:00Z'],
  ] as const) {
    assert.is(nextRunMs(schedule, Date.parse(after), timeZone), Date.parse(jump), timeZone)
    assert.is(nextRunMs(schedule, Date.parse(jump), timeZone), Date.parse(following), timeZone)
  }
})

test.run()
