import { Variant } from 'dbus-next'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { BusRefusedError } from '../../../../node-agent/units/systemd/dbus-connection.ts'
import { createLogindRebooter } from '../../../../node-agent/update/reboot.ts'
import type { SystemBusCall } from '../../../../node-agent/update/system-bus.ts'
import { createFakeClock } from '../../../support/fakes/fake-clock.ts'

const test = suite('a reboot through logind')
const { signal } = new AbortController()
const MINUTE_MS = 60_000

interface Login {
  /** What, who, why, mode. */
  readonly inhibitors?: readonly (readonly [string, string, string, string])[]
  /** User, class, state. */
  readonly sessions?: readonly (readonly [string, string, string])[]
}

/** Simulates logind. */
function logind({ inhibitors = [], sessions = [] }: Login, calls: string[] = []): SystemBusCall {
  return async ({ member, path, body = [] }) => {
    calls.push(`${member}(${member === 'Reboot' ? body : ''})`)
    if (member === 'ListInhibitors') return [inhibitors.map((each) => [...each, 0, 1])]
    if (member === 'ListSessions') return [sessions.map(([user], index) => [`${index}`, 1000, user, '', `/${index}`])]
    const [, kind = '', state = ''] = sessions[Number(path.slice(1))] ?? []
    return [new Variant('s', body[1] === 'Class' ? kind : state)]
  }
}

const log = { info: () => {} }

const CASES: readonly (Login & { readonly title: string; readonly why: string | undefined })[] = [
  { title: 'no inhibitor and no session', why: undefined },
  {
    title: 'a block inhibitor',
    inhibitors: [['shutdown:sleep', 'apt', 'packages are installed', 'block']],
    why: 'apt blocks a shutdown: packages are installed',
  },
  { title: 'a delay inhibitor', inhibitors: [['shutdown', 'db', 'saves', 'delay']], why: undefined },
  { title: 'a sleep-only inhibitor', inhibitors: [['sleep', 'backup', 'runs', 'block']], why: undefined },
  { title: 'a logged-in user', sessions: [['ann', 'user', 'active']], why: 'ann logged in; waiting up to 10 minutes' },
  {
    title: 'root since systemd 256',
    sessions: [['root', 'user-early', 'active']],
    why: 'root logged in; waiting up to 10 minutes',
  },
  { title: 'a closing session', sessions: [['ann', 'user', 'closing']], why: undefined },
  { title: 'a greeter session', sessions: [['gdm', 'greeter', 'online']], why: undefined },
]

for (const { title, why, ...login } of CASES)
  test(`whether logind blocks a reboot: ${title}`, async () => {
    const power = createLogindRebooter({ callBus: logind(login), log, broadcast: async () => {} })
    assert.is(await power.findInhibitor(signal), why)
  })

test('logged-in users are warned once and get ten minutes', async () => {
  const clock = createFakeClock()
  const reported: string[] = []
  const broadcast = async (text: string): Promise<void> => void reported.push(text)
  const power = createLogindRebooter({
    callBus: logind({ sessions: [['ann', 'user', 'active']] }),
    log,
    clock,
    broadcast,
  })
  await power.findInhibitor(signal)
  await clock.advance(9 * MINUTE_MS)
  assert.ok(await power.findInhibitor(signal))
  await clock.advance(MINUTE_MS)
  assert.is(await power.findInhibitor(signal), undefined)
  assert.equal(reported, ['This machine reboots for an update in 10 minutes.'])
})

test('without logind nothing blocks the reboot, and systemd is called', async () => {
  const calls: string[] = []
  const stopping = new AbortController()
  const callBus: SystemBusCall = async ({ member, body = [] }) => {
    // systemd's error for a masked unit.
    if (member === 'ListInhibitors') throw new BusRefusedError('System.Error.EEXIST', 'Unit failed to load properly')
    if (member === 'NameHasOwner') return [false]
    calls.push(`${member}(${body})`)
    stopping.abort()
    return []
  }
  const power = createLogindRebooter({ callBus, log })
  assert.is(await power.findInhibitor(signal), undefined)
  await power.reboot(stopping.signal)
  assert.equal(calls, ['StartUnit(reboot.target,replace-irreversibly)'])
})

test('an error from logind prevents the reboot', async () => {
  const callBus: SystemBusCall = async ({ member }) => {
    if (member === 'NameHasOwner') return [true]
    throw new BusRefusedError('org.freedesktop.DBus.Error.AccessDenied', 'not for you')
  }
  const refused = await createLogindRebooter({ callBus, log }).findInhibitor(signal).catch(String)
  assert.match(refused ?? '', 'not for you')
})

test('the reboot goes through logind, and fails if the machine stays up', async () => {
  const clock = createFakeClock()
  const calls: string[] = []
  const rebooting = createLogindRebooter({ callBus: logind({}, calls), log, clock })
    .reboot(signal)
    .catch(String)
  await clock.advance(0)
  assert.is(calls.at(-1), 'Reboot(false)')
  await clock.advance(10 * MINUTE_MS)
  assert.match(String(await rebooting), 'still up')
})

test.run()
