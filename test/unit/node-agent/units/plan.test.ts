import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { ObservedUnit } from '../../../../lib/domain/agent-api/observed-unit.ts'
import type { UnitRecord } from '../../../../node-agent/units/agent-state.ts'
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
  isCached: true,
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
  readonly copies?: Observation['heldUnits']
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
    heldUnits: world.copies ?? [],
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
  ['an empty machine needs no action', {}, []],
  [
    'a scheduled unit is claimed first',
    { desired: [{ ...web, holder: '', isCached: false }] },
    ['claim u1: scheduled here and unclaimed'],
  ],
  [
    'a unit that another machine still holds is waited for',
    { desired: [{ ...web, holder: 'm2', isCached: false }] },
    [],
  ],
  [
    'a claimed unit is cached on disk, installed and started, in this order',
    { desired: [{ ...web, isCached: false }] },
    ['keep u1: the cached object is missing or stale', 'install u1: not installed', 'start u1: launched is desired'],
  ],
  ['a running unit needs no action', { desired: [web], ...running }, []],
  ['a unit that exited is not started again', { desired: [web], ...ended }, []],
  ['a unit that failed is left failed', { desired: [web], ...running, observed: [seen('failed')] }, []],
  [
    'launched units are started again after a reboot',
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
    'changed files without a record restart the unit',
    { desired: [{ ...web, filesHash: 'f2' }], installed: { 'web.service': 'h1' }, observed: [seen('active')] },
    ['install u1: content changed', 'restart u1: content changed'],
  ],
  [
    'a unit with a missing source is cached but neither installed nor started',
    {
      desired: [
        { ...web, isCached: false, filesHash: undefined, missing: { message: 'no ConfigMap', isPending: false } },
      ],
    },
    ['keep u1: the cached object is missing or stale'],
  ],
  [
    'a running unit keeps running when its source is deleted, even with a new spec',
    {
      desired: [{ ...web, hash: 'h2', filesHash: undefined, missing: { message: 'gone', isPending: false } }],
      ...running,
    },
    [],
  ],
  [
    'a unit with a missing source is still stopped when loaded is desired',
    {
      desired: [
        { ...web, desiredState: 'loaded', filesHash: undefined, missing: { message: 'gone', isPending: false } },
      ],
      ...running,
    },
    ['stop u1: only loaded is desired'],
  ],
  [
    'a unit is restarted if the agent died between its install and its restart',
    { desired: [{ ...web, hash: 'h2', filesHash: 'h2' }], ...running, installed: { 'web.service': 'h2' } },
    ['restart u1: content changed'],
  ],
  [
    'an agent that died after the install, before its record, starts the unit',
    { desired: [web], installed: { 'web.service': 'h1' } },
    ['install u1: installed before, not on record', 'start u1: launched is desired'],
  ],
  [
    'a deleted file is installed and its unit started again',
    { desired: [web], ...ended, installed: {} },
    ['install u1: not installed', 'start u1: launched is desired'],
  ],
  [
    'a unit whose desired state is loaded is installed but not started',
    { desired: [{ ...web, desiredState: 'loaded' }] },
    ['install u1: not installed'],
  ],
  [
    'the desired state loaded stops a running unit',
    { desired: [{ ...web, desiredState: 'loaded' }], ...running },
    ['stop u1: only loaded is desired'],
  ],
  [
    'the desired state loaded waits for a stopping unit',
    { desired: [{ ...web, desiredState: 'loaded' }], ...running, observed: [seen('deactivating')] },
    [],
  ],
  [
    'changing the desired state from loaded to launched starts the unit again',
    { desired: [web], ...ended, records: [{ ...record, started: false }] },
    ['start u1: launched is desired'],
  ],
  [
    'the desired state launched waits for a stop in progress',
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
    'an inactive unit is released after removal',
    { desired: [{ ...web, desiredState: 'inactive' }], copies: [held] },
    ['release u1: removed from this machine'],
  ],
  ['a released inactive unit needs no action', { desired: [{ ...web, desiredState: 'inactive', holder: '' }] }, []],
  ['a unit that is gone from the API is stopped', running, ['stop u1: deleted or placed elsewhere']],
  ['removed', ended, ['remove u1: deleted or placed elsewhere']],
  ['a unit that is gone from the API is released', { copies: [held] }, ['release u1: removed from this machine']],
  [
    'a claim is released even if the agent died before caching the unit',
    { desired: [{ ...web, desiredState: 'inactive', isCached: false }] },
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
    'installed files without an object are removed',
    { installed: { 'old.service': 'h9' }, observed: [seen('failed', 'old.service')] },
    ['remove stray:old.service: no object'],
  ],
  [
    'content that the driver cannot run is kept, not installed',
    { desired: [{ ...web, unsupported: 'no sockets' }] },
    [],
  ],
  [
    'of two Units with the same unit name, the older one runs',
    { desired: [{ ...web, uid: 'u2', name: 'b', createdAt: '2026-02-01T00:00:00Z' }, web] },
    ['install u1: not installed', 'start u1: launched is desired'],
  ],
  [
    'a younger installed unit yields its name to the older one',
    { desired: [web, { ...web, uid: 'u0', name: 'a', createdAt: '2025-01-01T00:00:00Z' }], ...running },
    ['stop u1: an older Unit has this name'],
  ],
  [
    'a recreated unit waits until its predecessor is removed',
    { desired: [{ ...web, uid: 'u2' }], ...running },
    ['stop u1: deleted or placed elsewhere'],
  ],
  ['an offline agent claims nothing', { desired: [{ ...web, holder: '' }], online: false }, []],
  ['an offline agent stops, removes and releases nothing', { ...running, online: false }, []],
  [
    'a static unit stops when its file is removed, even offline',
    { ...running, copies: [], records: [{ ...record, uid: 'file-1' }], online: false },
    ['stop file-1: deleted or placed elsewhere'],
  ],
  [
    'a static Unit takes precedence for its name, even offline',
    { ...running, desired: [web, { ...web, uid: 'file-1', createdAt: '' }], online: false },
    ['stop u1: an older Unit has this name'],
  ],
  [
    'an offline agent starts cached units after a reboot',
    { desired: [web], online: false, copies: [held], epoch: 'boot2' },
    ['install u1: not installed', 'start u1: launched is desired'],
  ],
  [
    'an offline agent installs an exclusive unit but does not start it',
    { desired: [{ ...web, startable: false }], online: false },
    ['install u1: not installed'],
  ],
  [
    'an installed unit without a record is not released, since it may be running',
    { copies: [held], installed: { 'web.service': 'h1' }, observed: [seen('active')] },
    ['stop stray:web.service: no object'],
  ],
  ['a unit in backoff is skipped', { desired: [web], waiting: ['u1'] }, []],
]

for (const [title, world, expected] of TABLE) test(title, () => assert.equal(actions(world), expected))

test('the plan does not depend on the order of its input', () => {
  const other = { ...web, uid: 'u2', name: 'api.service', unitName: 'api.service' }
  assert.equal(actions({ desired: [web, other] }), actions({ desired: [other, web] }))
})

test.run()
