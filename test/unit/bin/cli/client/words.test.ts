import { Command } from 'commander'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { parseSinceMs } from '../../../../../bin/cli/journal/since.ts'
import { readChoice, readLine } from '../../../../../bin/completion/typed-line.ts'
import { parseDurationMs } from '../../../../../crds/kind/duration.ts'
import { parseTargets, type ResourceType, resolveTypes, typeOfObject } from '../../../../../lib/client/resources.ts'
import { unitNameOf } from '../../../../../lib/domain/operations/units/units.ts'

const test = suite('argument parsing')

const of = (kind: string, plural: string, more: Partial<ResourceType> = {}): ResourceType => ({
  group: 'flotilla.dev',
  version: 'v1',
  versions: ['v1'],
  shortNames: [],
  categories: [],
  namespaced: false,
  kind,
  plural,
  singular: kind.toLowerCase(),
  ...more,
})
const UNIT = of('Unit', 'units', { shortNames: ['un'], categories: ['all'] })
const MACHINE = of('Machine', 'machines', { categories: ['all'] })
const EVENT = of('Event', 'events', { group: '' })
const TYPES = [EVENT, UNIT, MACHINE]

test('durations are read as Go and systemd write them', () => {
  assert.is(parseDurationMs('60s'), 60_000)
  assert.is(parseDurationMs('1h30m'), 5_400_000)
  assert.is(parseDurationMs('250ms'), 250)
  assert.is(parseDurationMs('0'), 0)
  for (const wrong of ['', 'soon', '5 minutes', '10x', '-5s'])
    assert.throws(() => parseDurationMs(wrong), /is not a valid duration/)
})

test('--since accepts the formats of journalctl and rejects ambiguous ones', () => {
  const now = new Date(2026, 11, 18, 1, 54, 19)
  const local = (...parts: [number, number, number, number?, number?, number?]) => new Date(...parts).getTime()
  const ago = (seconds: number) => now.getTime() - seconds * 1_000
  const moments: Readonly<Record<string, number>> = {
    '10m': ago(600),
    '5 minutes ago': ago(300),
    '1h 30min ago': ago(5_400),
    '-2 days': ago(172_800),
    '1M ago': ago(2_629_800),
    now: now.getTime(),
    today: local(2026, 11, 18),
    yesterday: local(2026, 11, 17),
    '@1766022839': 1_766_022_839_000,
    '2026-12-17': local(2026, 11, 17),
    '26-12-17': local(2026, 11, 17),
    '2026-12-17 23:10': local(2026, 11, 17, 23, 10),
    'Thu 2026-12-17 23:10:05 UTC': Date.UTC(2026, 11, 17, 23, 10, 5),
    '2026-12-17T23:10:05.250Z': Date.UTC(2026, 11, 17, 23, 10, 5, 250),
    '2026-12-17T23:10:05+01:00': Date.UTC(2026, 11, 17, 22, 10, 5),
    '01:10': local(2026, 11, 18, 1, 10),
    'Dec 18 01:53:59': local(2026, 11, 18, 1, 53, 59),
    'Dec 31 23:59:59': local(2025, 11, 31, 23, 59, 59),
  }
  for (const [text, at] of Object.entries(moments)) assert.is(parseSinceMs(text, now.getTime()), at, text)
  for (const text of [
    '12',
    '32',
    '04.03.2026',
    '12/18/2026',
    '2026-02-30',
    '25:00',
    'Dec 18',
    'soon',
    '',
    '5 apples ago',
  ])
    assert.throws(() => parseSinceMs(text, now.getTime()), /is not a valid time/, text)
})

test('a unit can be named without its type suffix, or with a kind prefix', () => {
  assert.is(unitNameOf('web'), 'web.service')
  assert.is(unitNameOf('web@1'), 'web@1.service')
  assert.is(unitNameOf('my.app'), 'my.app.service')
  assert.is(unitNameOf('web.timer'), 'web.timer')
  assert.is(unitNameOf('Unit/web'), 'web.service')
  assert.throws(() => unitNameOf('machine/m1'), /is not a unit/)
})

test('command targets are parsed as kinds, a kind with names, or kind/name pairs', () => {
  assert.equal(parseTargets(TYPES, ['un']), [{ type: UNIT }])
  assert.equal(parseTargets(TYPES, ['unit', 'a', 'b']), [
    { type: UNIT, name: 'a' },
    { type: UNIT, name: 'b' },
  ])
  assert.equal(parseTargets(TYPES, ['Unit/a', 'machine/m']), [
    { type: UNIT, name: 'a' },
    { type: MACHINE, name: 'm' },
  ])
  assert.equal(parseTargets(TYPES, ['units,events']), [{ type: UNIT }, { type: EVENT }])
  assert.equal(parseTargets(TYPES, ['all']), [{ type: UNIT }, { type: MACHINE }])
  for (const wrong of [['unit/a', 'b'], ['unit', 'a/b'], ['unit/'], ['/a'], ['units,events', 'x'], ['']])
    assert.throws(() => parseTargets(TYPES, wrong), undefined, wrong.join(' '))
})

test('an unknown kind is reported with the available ones', () => {
  assert.throws(() => resolveTypes(TYPES, 'pods'), /the server has no kind "pods"; available: events, machines, units/)
  assert.throws(() => typeOfObject(TYPES, 'v1', 'Unit'), /"Unit" is in flotilla\.dev\/v1/)
})

test('completion ignores the flags on the command line', () => {
  const program = new Command()
  program.command('get').option('-l, --selector <labels>').option('--kubeconfig <file>')
  const line = readLine(['get', '-l', 'a=b', '--kubeconfig', 'k', '--watch', 'units', 'we'], program)
  assert.equal([line.path, line.before, line.current], [['get'], ['units'], 'we'])
  assert.equal(readChoice(line), { kubeconfig: 'k' })
})

test.run()
