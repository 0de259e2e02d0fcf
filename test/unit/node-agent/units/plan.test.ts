import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { UnitRecord } from '../../../../node-agent/units/agent-state.ts'
import type { ObservedUnit } from '../../../../node-agent/units/observed-unit.ts'
import { type DesiredUnit, type Observation, plan } from '../../../../node-agent/units/plan.ts'

const test = suite('agent: unit plan')

const web: DesiredUnit = {
  uid: 'u1',
  name: 'web.service',
  unitName: 'web.service',
  hash: 'h1',
  file: undefined,
  filesHash: 'h1',
  contentHash: 'h1',
  desiredState: 'launched',
  createdAt: '2026-01-01T00:00:00Z',
  generation: 1,
  holder: 'm1',
  deleting: false,
  kept: true,
  unsupported: undefined,
  missing: undefined,
  startable: true,
}
const record: UnitRecord = {
  uid: 'u1',
  name: 'web.service',
  unitName: 'web.service',
  hash: 'h1',
  epoch: 'boot1',
  started: true,
}
const held = { uid: 'u1', name: 'web.service', unitName: 'web.service' }

function seen(activeState: string, name = 'web.service'): ObservedUnit {
  const rest = { loadState: 'loaded', subState: '', result: 'success', mainPID: 0, restarts: 0, exitStatus: 0 }
  return { name, activeState, activeEnterTimestampUs: 0, ...rest }
}

interface Case {
  readonly desired?: readonly DesiredUnit[]
  readonly copies?: Observation['copies']
  readonly records?: readonly UnitRecord[]
  readonly installed?: Readonly<Record<string, string>>
  readonly observed?: readonly ObservedUnit[]
  readonly online?: boolean
  readonly epoch?: string
  readonly waiting?: readonly string[]
}

function actions(world: Case): string[] {
  return plan({
    machineName: 'm1',
    epoch: world.epoch ?? 'boot1',
    online: world.online ?? true,
    desired: world.desired ?? [],
    copies: world.copies ?? [],
    records: new Map((world.records ?? []).map((entry) => [entry.uid, entry])),
    installed: new Map(
      Object.entries(world.installed ?? {}).map(([name, hash]) => [name, { filesHash: hash, contentHash: hash }]),
    ),
    observed: new Map((world.observed ?? []).map((entry) => [entry.name, entry])),
    waiting: new Set(world.waiting),
    gates: new Map(),
    hasLease: true,
  }).map((action) => `${action.do} ${action.uid}: ${action.reason}`)
}

const running = { copies: [held], records: [record], installed: { 'web.service': 'h1' }, observed: [seen('active')] }
const ended = { ...running, observed: [seen('inactive')] }

const TABLE: readonly (readonly [title: string, world: Case, expected: readonly string[]])[] = [
  ['nothing wanted, nothing there: nothing to do', {}, []],
  [
    'a unit placed here is claimed before anything else happens to it',
    { desired: [{ ...web, holder: '', kept: false }] },
    ['claim u1: scheduled here and unclaimed'],
  ],
  ['a unit that another machine still holds is waited for', { desired: [{ ...web, holder: 'm2', kept: false }] }, []],
  [
    'a held unit is kept on disk, installed and started, in this order',
    { desired: [{ ...web, kept: false }] },
    ['keep u1: the cached object is missing or stale', 'install u1: not installed', 'start u1: launched is desired'],
  ],
  ['a running unit is left alone', { desired: [web], ...running }, []],
  ['a unit that ended is not started again', { desired: [web], ...ended }, []],
  ['a unit that failed is left failed', { desired: [web], ...running, observed: [seen('failed')] }, []],
  [
    'after a reboot what was launched is launched again',
    { desired: [web], ...ended, epoch: 'boot2' },
    ['install u1: first time in this boot', 'start u1: launched is desired'],
  ],
  [
    'new content is installed and restarted',
    { desired: [{ ...web, hash: 'h2', filesHash: 'h2' }], ...running },
    ['install u1: content changed', 'restart u1: content changed'],
  ],
  [
    'a new value of a ConfigMap is installed, and nothing is restarted',
    { desired: [{ ...web, filesHash: 'f2' }], ...running },
    ['install u1: content changed'],
  ],
  [
    'files that differ from what nobody remembers installing restart the unit',
    { desired: [{ ...web, filesHash: 'f2' }], installed: { 'web.service': 'h1' }, observed: [seen('active')] },
    ['install u1: content changed', 'restart u1: content changed'],
  ],
  [
    'a unit that lacks something it names is kept on disk and neither installed nor started',
    {
      desired: [{ ...web, kept: false, filesHash: undefined, missing: { message: 'no ConfigMap', isPending: false } }],
    },
    ['keep u1: the cached object is missing or stale'],
  ],
  [
    'what runs goes on when what it names is gone, also with another spec',
    {
      desired: [{ ...web, hash: 'h2', filesHash: undefined, missing: { message: 'gone', isPending: false } }],
      ...running,
    },
    [],
  ],
  [
    'what lacks something is stopped all the same when only loaded is desired',
    {
      desired: [
        { ...web, desiredState: 'loaded', filesHash: undefined, missing: { message: 'gone', isPending: false } },
      ],
      ...running,
    },
    ['stop u1: only loaded is desired'],
  ],
  [
    'an agent that died between install and restart restarts',
    { desired: [{ ...web, hash: 'h2', filesHash: 'h2' }], ...running, installed: { 'web.service': 'h2' } },
    ['restart u1: content changed'],
  ],
  [
    'an agent that died after the install, before its record, starts the unit',
    { desired: [web], installed: { 'web.service': 'h1' } },
    ['install u1: installed before, not on record', 'start u1: launched is desired'],
  ],
  [
    'a file that somebody deleted is installed and its unit started again',
    { desired: [web], ...ended, installed: {} },
    ['install u1: not installed', 'start u1: launched is desired'],
  ],
  [
    'loaded is installed and not started',
    { desired: [{ ...web, desiredState: 'loaded' }] },
    ['install u1: not installed'],
  ],
  [
    'loaded stops what runs',
    { desired: [{ ...web, desiredState: 'loaded' }], ...running },
    ['stop u1: only loaded is desired'],
  ],
  [
    'loaded waits for what is stopping',
    { desired: [{ ...web, desiredState: 'loaded' }], ...running, observed: [seen('deactivating')] },
    [],
  ],
  [
    'launched again after loaded starts anew',
    { desired: [web], ...ended, records: [{ ...record, started: false }] },
    ['start u1: launched is desired'],
  ],
  [
    'launched again while it still stops waits for the end of it',
    { desired: [web], ...running, records: [{ ...record, started: false }], observed: [seen('deactivating')] },
    [],
  ],
  [
    'inactive first stops',
    { desired: [{ ...web, desiredState: 'inactive' }], ...running },
    ['stop u1: inactive is desired'],
  ],
  ['then waits', { desired: [{ ...web, desiredState: 'inactive' }], ...running, observed: [seen('deactivating')] }, []],
  ['then removes', { desired: [{ ...web, desiredState: 'inactive' }], ...ended }, ['remove u1: inactive is desired']],
  [
    'then gives the unit back',
    { desired: [{ ...web, desiredState: 'inactive' }], copies: [held] },
    ['release u1: removed from this machine'],
  ],
  ['and then is done', { desired: [{ ...web, desiredState: 'inactive', holder: '' }] }, []],
  ['a unit that is gone from the API is stopped', running, ['stop u1: deleted or placed elsewhere']],
  ['removed', ended, ['remove u1: deleted or placed elsewhere']],
  ['and given back', { copies: [held] }, ['release u1: removed from this machine']],
  [
    'a claim whose agent died before it kept a copy is given back too',
    { desired: [{ ...web, desiredState: 'inactive', kept: false }] },
    ['release u1: removed from this machine'],
  ],
  [
    'a unit being deleted is stopped',
    { desired: [{ ...web, deleting: true }], ...running },
    ['stop u1: being deleted'],
  ],
  [
    'a unit that another machine took is stopped',
    { desired: [{ ...web, holder: 'm2' }], ...running },
    ['stop u1: held by m2'],
  ],
  [
    'a running unit that lost its holder is claimed, not stopped',
    { desired: [{ ...web, holder: '' }], ...running },
    ['claim u1: scheduled here and unclaimed'],
  ],
  [
    'installed files that no object stands for are removed',
    { installed: { 'old.service': 'h9' }, observed: [seen('failed', 'old.service')] },
    ['remove stray:old.service: no object'],
  ],
  [
    'content that the driver cannot run is kept, not installed',
    { desired: [{ ...web, unsupported: 'no sockets' }] },
    [],
  ],
  [
    'of two Units with one name the older runs',
    { desired: [{ ...web, uid: 'u2', name: 'b', createdAt: '2026-02-01T00:00:00Z' }, web] },
    ['install u1: not installed', 'start u1: launched is desired'],
  ],
  [
    'a younger unit that was first gives its name up to the older',
    { desired: [web, { ...web, uid: 'u0', name: 'a', createdAt: '2025-01-01T00:00:00Z' }], ...running },
    ['stop u1: an older Unit has this name'],
  ],
  [
    'a unit made again under its name waits for the end of the former one',
    { desired: [{ ...web, uid: 'u2' }], ...running },
    ['stop u1: deleted or placed elsewhere'],
  ],
  ['offline nothing is claimed', { desired: [{ ...web, holder: '' }], online: false }, []],
  ['offline nothing is stopped, removed or given back', { ...running, online: false }, []],
  [
    'what ran from a file ends without it, offline too',
    { ...running, copies: [], records: [{ ...record, uid: 'file-1' }], online: false },
    ['stop file-1: deleted or placed elsewhere'],
  ],
  [
    'a file has its name before any other Unit, offline too',
    { ...running, desired: [web, { ...web, uid: 'file-1', createdAt: '' }], online: false },
    ['stop u1: an older Unit has this name'],
  ],
  [
    'offline what is on disk is started after a reboot',
    { desired: [web], online: false, copies: [held], epoch: 'boot2' },
    ['install u1: not installed', 'start u1: launched is desired'],
  ],
  [
    'offline an exclusive unit is installed and not started',
    { desired: [{ ...web, startable: false }], online: false },
    ['install u1: not installed'],
  ],
  [
    'what is installed and on no record is not given back: it may still run',
    { copies: [held], installed: { 'web.service': 'h1' }, observed: [seen('active')] },
    ['stop stray:web.service: no object'],
  ],
  ['a unit that waits for its next try is left out', { desired: [web], waiting: ['u1'] }, []],
]

for (const [title, world, expected] of TABLE) test(title, () => assert.equal(actions(world), expected))

test('the plan does not depend on the order of its input', () => {
  const other = { ...web, uid: 'u2', name: 'api.service', unitName: 'api.service' }
  assert.equal(actions({ desired: [web, other] }), actions({ desired: [other, web] }))
})

test.run()
