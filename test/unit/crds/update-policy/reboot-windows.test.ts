import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import {
  evaluateWindows,
  type RebootSchedule,
  validateBlackout,
  validateWindow,
} from '../../../../crds/update-policy/reboot-windows.ts'

const test = suite('maintenance windows')

/** 2026-05-01 is a Friday. */
const NIGHTLY: RebootSchedule = { windows: [{ start: '23:00', length: '2h' }] }
const WEEKLY: RebootSchedule = { windows: [{ start: 'Sat 22:00', length: '1d12h' }] }
const WORKDAYS: RebootSchedule = { windows: [{ start: '04:00', length: '1h', days: ['Mon', 'Fri'] }] }
const BERLIN: RebootSchedule = { windows: [{ start: '02:30', length: '1h', timezone: 'Europe/Berlin' }] }
const KOLKATA: RebootSchedule = { windows: [{ start: 'mon 0:15', length: '30m', timezone: 'Asia/Kolkata' }] }
const FROZEN: RebootSchedule = {
  ...NIGHTLY,
  blackouts: [
    { start: '2026-12-24', end: '2026-12-26' },
    { start: '2026-12-27T23:30:00+01:00', end: '2026-12-28T00:30:00Z' },
  ],
}
const ALWAYS: RebootSchedule = { blackouts: [{ start: '2026-12-24', end: '2026-12-24', timezone: 'America/New_York' }] }

const CASES: readonly (readonly [why: string, hours: RebootSchedule, at: string, opening: string])[] = [
  ['no windows', {}, '2026-05-01T00:00Z', 'open'],
  ['an empty list of windows', { windows: [] }, '2026-05-01T00:00Z', 'open'],
  ['before', NIGHTLY, '2026-05-01T22:59Z', 'opens 2026-05-01T23:00'],
  ['at the start', NIGHTLY, '2026-05-01T23:00Z', 'closes 2026-05-02T01:00'],
  ['past midnight', NIGHTLY, '2026-05-02T00:59Z', 'closes 2026-05-02T01:00'],
  ['at the end', NIGHTLY, '2026-05-02T01:00Z', 'opens 2026-05-02T23:00'],
  ['over the end of the week', WEEKLY, '2026-05-03T23:00Z', 'closes 2026-05-04T10:00'],
  ['a week later', WEEKLY, '2026-05-04T10:00Z', 'opens 2026-05-09T22:00'],
  ['on some days', WORKDAYS, '2026-05-01T05:00Z', 'opens 2026-05-04T04:00'],
  ['another weekday in its time zone', KOLKATA, '2026-05-03T18:44Z', 'opens 2026-05-03T18:45'],
  ['in summer time', BERLIN, '2026-07-01T00:30Z', 'closes 2026-07-01T01:30'],
  ['in winter time', BERLIN, '2026-01-01T01:30Z', 'closes 2026-01-01T02:30'],
  ['its start is skipped', BERLIN, '2026-03-29T01:00Z', 'opens 2026-03-29T01:30'],
  ['the first occurrence of a repeated start', BERLIN, '2026-10-25T00:30Z', 'closes 2026-10-25T01:30'],
  ['the second occurrence of a repeated start', BERLIN, '2026-10-25T01:30Z', 'opens 2026-10-26T01:30'],
  ['a blackout is ahead', ALWAYS, '2026-12-24T04:59Z', 'closes 2026-12-24T05:00'],
  ['in a blackout', ALWAYS, '2026-12-24T05:00Z', 'opens 2026-12-25T05:00'],
  ['after the last blackout', ALWAYS, '2026-12-25T05:00Z', 'open'],
  ['a blackout overlaps a window', FROZEN, '2026-12-23T23:30Z', 'closes 2026-12-24T00:00'],
  ['windows in a blackout', FROZEN, '2026-12-24T00:00Z', 'opens 2026-12-27T00:00'],
  ['one blackout after another', FROZEN, '2026-12-27T22:45Z', 'opens 2026-12-28T00:30'],
  [
    'adjacent windows are merged',
    { windows: [...(NIGHTLY.windows ?? []), { start: '01:00', length: '1h' }] },
    '2026-05-01T23:00Z',
    'closes 2026-05-02T02:00',
  ],
  ['an invalid window', { windows: [{ start: '25:00', length: '1h' }] }, '2026-05-01T00:00Z', 'shut'],
  ['an invalid blackout', { blackouts: [{ start: 'May', end: 'June' }] }, '2026-05-01T00:00Z', 'shut'],
]

function inWords(hours: RebootSchedule, at: string): string {
  const opening = evaluateWindows(hours, new Date(at))
  if (opening.isOpen) return opening.closesAt ? `closes ${opening.closesAt.toISOString().slice(0, 16)}` : 'open'
  return opening.opensAt ? `opens ${opening.opensAt.toISOString().slice(0, 16)}` : 'shut'
}

for (const [why, hours, at, expected] of CASES)
  test(`${why}: ${expected} as of ${at}`, () => assert.is(inWords(hours, at), expected))

test('an invalid window is reported', () => {
  const sound = { start: '04:00', length: '1h' }
  for (const [window, fault] of [
    [sound, /^$/],
    [{ ...sound, length: '24h' }, /^$/],
    [{ start: 'THU 23:00', length: '7d' }, /^$/],
    [{ ...sound, start: '24:00' }, /"24:00" is not a valid time/],
    [{ ...sound, start: 'Thursday 04:00' }, /is not a valid time/],
    [{ ...sound, start: 'Xyz 04:00' }, /is not a valid time/],
    [{ ...sound, length: 'long' }, /"long" is not a valid duration/],
    [{ ...sound, length: '0s' }, /greater than 0/],
    [{ ...sound, length: '25h' }, /must not exceed one day/],
    [{ start: 'Thu 04:00', length: '8d' }, /must not exceed one week/],
    [{ ...sound, days: [] }, /days must not be empty/],
    [{ ...sound, start: 'Thu 04:00', days: ['Mon'] }, /both in start .* and in days/],
    [{ ...sound, timezone: 'Mars/Olympus' }, /unknown time zone "Mars\/Olympus"/],
  ] as const)
    assert.match(validateWindow(window) ?? '', fault)
})

test('an invalid blackout is reported', () => {
  for (const [blackout, fault] of [
    [{ start: '2026-12-24', end: '2026-12-24' }, /^$/],
    [{ start: '2026-02-30', end: '2026-03-02' }, /start "2026-02-30" is not a valid date/],
    [{ start: '2026-12-24', end: '2026-12-24T18:00' }, /end .* is not a valid date/],
    [{ start: '2026-12-24', end: '2026-12-23' }, /end must be after start/],
    [{ start: '2026-12-24', end: '2026-12-25', timezone: 'here' }, /unknown time zone/],
  ] as const)
    assert.match(validateBlackout(blackout) ?? '', fault)
})

test.run()
