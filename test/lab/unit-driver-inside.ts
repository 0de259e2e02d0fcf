/**
 * Runs inside a machine: the shared driver suite, and tests that need a real systemd. The argument selects the manager
 * and socket. The file is long because it is bundled and run as one program.
 */
import { execFileSync } from 'node:child_process'
import {
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Unit } from '../../crds/unit/unit.ts'
import { DriverUnavailableError, type UnitDriver } from '../../node-agent/units/driver.ts'
import { openUnitDriver } from '../../node-agent/units/open.ts'
import { LIMITS_DROP_IN, renderUnit } from '../../node-agent/units/render.ts'
import { openSystemdDriver } from '../../node-agent/units/systemd/driver.ts'
import { SLEEPER, type UnitDriverRig, unitDriverSuite } from '../suites/unit-driver-suite.ts'
import { noSources } from '../support/fakes/no-sources.ts'
import { seeded } from '../support/inputs/random.ts'
import { until } from '../support/until.ts'

const MODES = {
  system: { kind: 'system', address: { socketPath: '/run/dbus/system_bus_socket', isBus: true } },
  'user-bus': { kind: 'user', address: { socketPath: '/run/user/0/bus', isBus: true } },
  'user-private': { kind: 'user', address: { socketPath: '/run/user/0/systemd/private', isBus: false } },
} as const

const NO_START_LIMIT = '[Unit]\nStartLimitIntervalSec=0\n'
/** Enough for a race to show, where there is one. */
const SOCKET_ROUNDS = 10

const mode = (process.argv[2] ?? 'system') as keyof typeof MODES
const { kind, address } = MODES[mode]
const unitDir = `/var/lib/flotilla-${mode}/agent/units`
const log = pino({ level: 'error' })
const runtimeLinks = kind === 'system' ? '/run/systemd/system' : '/run/user/0/systemd/user'
const openDriver = () => openSystemdDriver({ kind, unitDir, log, address, stopDeadlineMs: 2000 })

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false // ESRCH: the process has exited
  }
}

async function open(): Promise<UnitDriverRig> {
  let driver = await openDriver()
  return {
    driver,
    isAlive,
    kill: (pid, signal) => process.kill(pid, signal),
    async reopen() {
      await driver.close()
      driver = await openDriver()
      return driver
    },
  }
}

function manager(...args: string[]): string {
  const scope = kind === 'user' ? ['--user'] : []
  return execFileSync('systemctl', [...scope, ...args], {
    encoding: 'utf8',
    env: { ...process.env, XDG_RUNTIME_DIR: '/run/user/0' },
  })
}

async function withDriver(work: (driver: UnitDriver) => Promise<void>): Promise<void> {
  const driver = await openDriver()
  try {
    await work(driver)
  } finally {
    await driver.close({ stopUnits: true })
  }
}

async function isActive(driver: UnitDriver, name: string): Promise<boolean> {
  return (await driver.observe([name])).get(name)?.activeState === 'active'
}

function countReloads(work: () => Promise<unknown>): Promise<number> {
  const count = () => Number(manager('show', '--property=UnitsLoadTimestampMonotonic', '--value') || 0)
  const before = count()
  return work().then(() => (count() === before ? 0 : 1))
}

function pidOf(name: string): number {
  return Number(manager('show', '--property=MainPID', '--value', name))
}

/** Simulates a packaged unit: its file has lower priority than linked units, and survives reloads and reboots. */
function packageUnit(name: string, content: string): void {
  const directory = '/etc/systemd/system-generators'
  mkdirSync(directory, { recursive: true })
  writeFileSync(`${directory}/packages`, `#!/bin/sh\ncat >"$1/${name}" <<'END'\n${content}\nEND\n`, { mode: 0o755 })
  manager('daemon-reload')
}

const dump = `/run/environment-${mode}`

/** Characters that are special in systemd's syntax, alone and in random combinations. */
function unitOfOddValues() {
  const random = seeded(6)
  const parts = [
    '%',
    '%i',
    '%%',
    '$HOME',
    '$',
    '{A}',
    '"',
    "'",
    '\\',
    '\\x41',
    '\n',
    '\t',
    ' ',
    '  ',
    '#',
    ';',
    '=',
    'é',
    '🚢',
    'a',
  ]
  const mixed = () => Array.from({ length: random.below(12) }, () => random.pick(parts)).join('')
  const values = ['', ...parts, ...Array.from({ length: 200 }, mixed), 'x'.repeat(60_000)]
  const environment = values.map((value, index) => ({ name: `ODD_${index}`, value }))
  const content = `[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/cat /proc/self/environ\nStandardOutput=truncate:${dump}\n`
  const unit: Unit = {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Unit',
    metadata: { name: 'odd.service' },
    spec: { content, environment, desiredState: 'launched', failover: 'none' },
  }
  return { unit, environment }
}

const test = suite(`unit driver: systemd itself (${mode})`)

test('links are in the runtime directory, and installing again restores them', () =>
  withDriver(async (driver) => {
    await driver.install([{ name: 'a.service', content: SLEEPER }])
    assert.ok(lstatSync(`${runtimeLinks}/a.service`).isSymbolicLink())
    rmSync(`${runtimeLinks}/a.service`)
    manager('daemon-reload')
    await driver.install([{ name: 'a.service', content: SLEEPER }])
    assert.equal(await driver.start(['a.service']), [{ name: 'a.service' }])
    await until(() => isActive(driver, 'a.service'), { what: 'a.service to run' })
  }))

test('nothing is left after removal: no link, no file, no enablement', () =>
  withDriver(async (driver) => {
    const content = `${SLEEPER}[Install]\nWantedBy=default.target\nAlias=other.service\n`
    await driver.install([{ name: 'a.service', content }])
    assert.ok(existsSync(`${runtimeLinks}/default.target.wants/a.service`))
    await driver.start(['a.service'])
    await driver.remove(['a.service'])
    assert.not(existsSync(`${runtimeLinks}/default.target.wants/a.service`))
    assert.equal(
      readdirSync(runtimeLinks).filter((name) => /^(a|other)\.service$/.test(name)),
      [],
    )
    assert.equal(readdirSync(unitDir), [])
  }))

test('an invalid [Install] section is rejected with a message', () =>
  withDriver(async (driver) => {
    const [bad] = await driver.install([
      { name: 'a.service', content: `${SLEEPER}[Install]\nAlias=wrong-type.socket\n` },
    ])
    assert.match(bad?.refused ?? '', /wrong-type\.socket|Invalid/)
  }))

test('a unit that the machine defines itself is not silently overridden', () =>
  withDriver(async (driver) => {
    const own = kind === 'system' ? '/etc/systemd/system' : join(homedir(), '.config/systemd/user')
    mkdirSync(own, { recursive: true })
    writeFileSync(`${own}/host-own.service`, SLEEPER)
    try {
      const [outcome] = await driver.install([{ name: 'host-own.service', content: SLEEPER }])
      assert.match(outcome?.refused ?? '', /host-own\.service/)
      assert.not((await driver.installed()).has('host-own.service'))
    } finally {
      rmSync(`${own}/host-own.service`)
    }
  }))

test('an alias refers to the same unit and is removed with it', () =>
  withDriver(async (driver) => {
    await driver.install([
      { name: 'store.service', content: `${SLEEPER}[Install]\nWantedBy=default.target\nAlias=database.service\n` },
      { name: 'shop.service', content: `[Unit]\nRequires=database.service\n${SLEEPER}` },
    ])
    assert.equal(await driver.start(['shop.service']), [{ name: 'shop.service' }])
    await until(() => isActive(driver, 'store.service'), { what: 'the unit behind the alias' })
    assert.is(pidOf('database.service'), pidOf('store.service'))
    await driver.remove(['shop.service', 'store.service'])
    assert.is(manager('show', '--property=LoadState', '--value', 'database.service').trim(), 'not-found')
  }))

test("an alias never takes another unit's name, and a unit reclaims its name from an alias", () =>
  withDriver(async (driver) => {
    const kv = { name: 'kv.service', content: SLEEPER }
    const server = { name: 'kv-server.service', content: `${SLEEPER}[Install]\nAlias=kv.service\n` }
    await driver.install([kv])
    const [refused] = await driver.install([server])
    assert.match(refused?.refused ?? '', /^Failed to enable unit: File .*\/kv\.service.* already exists/)
    assert.is(readlinkSync(`${runtimeLinks}/kv.service`), `${unitDir}/kv.service`)
    await driver.remove(['kv.service', 'kv-server.service'])
    assert.equal(await driver.install([server]), [{ name: 'kv-server.service' }])
    await driver.start(['kv-server.service'])
    await driver.install([kv])
    await driver.start(['kv.service'])
    await until(() => isActive(driver, 'kv.service'), { what: 'kv.service to run' })
    assert.is.not(pidOf('kv.service'), pidOf('kv-server.service'))
  }))

test("removing a name that was not installed leaves the machine's own unit alone", () =>
  withDriver(async (driver) => {
    const before = manager('show', '--property=MainPID', '--value', 'dbus.service')
    await driver.remove(['dbus.service'])
    assert.is(manager('show', '--property=MainPID', '--value', 'dbus.service'), before)
  }))

test('a new unit file needs no daemon-reload, and a changed file of a loaded unit needs one', () =>
  withDriver(async (driver) => {
    const install = (extra: string) => driver.install([{ name: 'a.service', content: SLEEPER + extra }])
    assert.is(await countReloads(() => install('')), 0)
    await driver.start(['a.service'])
    assert.is(await countReloads(() => install('')), 0)
    assert.is(await countReloads(() => install('Restart=always\n')), 1)
  }))

test('[Install] links are removed with their content, and those of an Also= are kept', () =>
  withDriver(async (driver) => {
    const a = (lines: string) => ({ name: 'a.service', content: `${SLEEPER}[Install]\n${lines}` })
    await driver.install([
      { name: 'b.service', content: `${SLEEPER}[Install]\nWantedBy=b.target\n` },
      a('WantedBy=a.target\nAlias=other.service\nAlso=b.service\n'),
    ])
    await driver.install([a('WantedBy=c.target\n')])
    assert.not(existsSync(`${runtimeLinks}/a.target.wants`))
    assert.not(existsSync(`${runtimeLinks}/other.service`))
    assert.ok(existsSync(`${runtimeLinks}/c.target.wants/a.service`))
    await driver.install([a('Also=b.service\n')])
    await driver.remove(['a.service'])
    assert.not(existsSync(`${runtimeLinks}/c.target.wants`))
    assert.ok(lstatSync(`${runtimeLinks}/b.service`).isSymbolicLink())
    assert.ok(lstatSync(`${runtimeLinks}/b.target.wants/b.service`).isSymbolicLink())
  }))

test('an invalid [Install] section keeps the previous file and links', () =>
  withDriver(async (driver) => {
    const good = { name: 'a.service', content: `${SLEEPER}[Install]\nWantedBy=a.target\n` }
    await driver.install([good])
    const [bad] = await driver.install([
      { name: 'a.service', content: `${SLEEPER}[Install]\nAlias=wrong-type.socket\n` },
    ])
    assert.match(bad?.refused ?? '', /wrong-type\.socket|Invalid/)
    assert.equal((await driver.installed()).get('a.service'), good)
    assert.ok(existsSync(`${runtimeLinks}/a.target.wants/a.service`))
  }))

test('a service and its socket start in one call, and the socket restarts with its service each time', () =>
  withDriver(async (driver) => {
    await driver.install([
      { name: 'a.service', content: `${NO_START_LIMIT}${SLEEPER}` },
      { name: 'a.socket', content: `${NO_START_LIMIT}[Socket]\nListenStream=/run/user/0/a.sock\nRemoveOnStop=yes\n` },
    ])
    assert.equal(await driver.start(['a.service', 'a.socket']), [{ name: 'a.service' }, { name: 'a.socket' }])
    const both = async () => (await isActive(driver, 'a.service')) && (await isActive(driver, 'a.socket'))
    await until(both, { what: 'both to run' })
    const pidOf = async () => (await driver.observe(['a.service'])).get('a.service')?.mainPID ?? 0
    for (let round = 0; round < SOCKET_ROUNDS; round++) {
      const before = await pidOf()
      await driver.restart(['a.socket'])
      const isNew = async () => ![0, before].includes(await pidOf())
      await until(isNew, { what: `another process in round ${round}` })
      await until(both, { what: `both to run in round ${round}` })
    }
  }))

test('an unsupported unit type is reported through its job result', () =>
  withDriver(async (driver) => {
    if (readFileSync('/proc/filesystems', 'utf8').includes('autofs') && existsSync('/dev/autofs')) return
    await driver.install([
      { name: 'srv-x.mount', content: '[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/srv/x\n' },
      { name: 'srv-x.automount', content: '[Automount]\nWhere=/srv/x\n' },
    ])
    await driver.start(['srv-x.automount'])
    const isReported = async () =>
      (await driver.observe(['srv-x.automount'])).get('srv-x.automount')?.jobResult === 'unsupported'
    await until(isReported, { what: "the job's end" })
    assert.match(await driver.explain('srv-x.automount'), /not supported on this machine/)
  }))

test('resource limits are accepted only if systemd has the cgroup controllers', () =>
  withDriver(async (driver) => {
    const dropIns = [{ name: LIMITS_DROP_IN, content: '[Service]\nCPUQuota=50%\n' }]
    const refused = driver.unsupported({ name: 'a.service', content: SLEEPER, dropIns })
    const own = manager('show', '--property=ControlGroup', '--value').trim()
    const isDelegated = existsSync(`/sys/fs/cgroup${own}/cgroup.controllers`)
    if (kind === 'system' || isDelegated) assert.is(refused, undefined)
    else assert.match(refused ?? '', /CPUQuota= cannot be enforced here: .*the cpu controller/)
  }))

test('remove kills a unit that does not stop before the deadline', () =>
  withDriver(async (driver) => {
    const stubborn = `[Service]\nExecStart=/bin/sh -c 'trap "" TERM; sleep 1000 & wait; sleep 1000'\nTimeoutStopSec=60\n`
    await driver.install([{ name: 'a.service', content: stubborn }])
    await driver.start(['a.service'])
    await until(() => isActive(driver, 'a.service'), { what: 'a.service to run' })
    await driver.remove(['a.service'])
    assert.is((await driver.observe(['a.service'])).get('a.service')?.loadState, 'not-found')
  }))

test("a drop-in is a runtime link that is removed with its unit, unlike the user's own", () =>
  withDriver(async (driver) => {
    const directory = `${runtimeLinks}/a.service.d`
    const dropIns = [{ name: '10-a.conf', content: '[Unit]\nDescription=of the drop-in\n' }]
    mkdirSync(directory, { recursive: true })
    writeFileSync(`${directory}/own.conf`, '[Unit]\nDocumentation=man:own\n')
    await driver.install([{ name: 'a.service', content: SLEEPER, dropIns }])
    assert.ok(lstatSync(`${directory}/10-a.conf`).isSymbolicLink())
    assert.is(manager('show', '--property=Description', '--value', 'a.service').trim(), 'of the drop-in')
    await driver.remove(['a.service'])
    assert.equal(readdirSync(directory), ['own.conf'])
    rmSync(directory, { recursive: true })
    await driver.install([{ name: 'a.service', content: SLEEPER, dropIns }])
    await driver.remove(['a.service'])
    assert.not(existsSync(directory))
    assert.equal(readdirSync(unitDir), [])
  }))

test('drop-ins cause a daemon-reload only when they change while the unit is loaded', () =>
  withDriver(async (driver) => {
    const install = (text: string) =>
      driver.install([{ name: 'a.service', content: SLEEPER, dropIns: [{ name: 'a.conf', content: text }] }])
    assert.is(await countReloads(() => install('[Unit]\nDescription=1\n')), 0)
    await driver.start(['a.service'])
    assert.is(await countReloads(() => install('[Unit]\nDescription=1\n')), 0)
    assert.is(await countReloads(() => install('[Unit]\nDescription=2\n')), 1)
  }))

test('a process sees every value of its environment exactly as it was written', () =>
  withDriver(async (driver) => {
    const { unit, environment } = unitOfOddValues()
    assert.equal(await driver.install([renderUnit(unit, noSources(''))]), [{ name: 'odd.service' }])
    await driver.start(['odd.service'])
    const hasEnded = async () => (await driver.observe(['odd.service'])).get('odd.service')?.activeState === 'active'
    await until(hasEnded, { what: 'the environment to be written' })
    const seen = readFileSync(dump, 'utf8').split('\0')
    for (const { name, value } of environment) assert.ok(seen.includes(`${name}=${value}`), JSON.stringify(value))
  }))

test('units of other types are observed through the properties of their interface', () =>
  withDriver(async (driver) => {
    await driver.install([
      { name: 'a.service', content: '[Service]\nType=oneshot\nExecStart=/bin/true\n' },
      { name: 'a.timer', content: '[Timer]\nOnActiveSec=1h\n' },
      { name: 'a.target', content: '[Unit]\nDescription=none\n' },
    ])
    await driver.start(['a.timer', 'a.target'])
    const all = await until(
      async () => {
        const units = await driver.observe(['a.timer', 'a.target'])
        return [...units.values()].every(({ activeState }) => activeState === 'active') && units
      },
      { what: 'timer and target' },
    )
    assert.equal([all.get('a.timer')?.result, all.get('a.target')?.result], ['success', ''])
  }))

test('automatic driver selection gives its reason', async () => {
  const { driver, reason } = await openUnitDriver({ kind: 'auto', dataDir: `/var/lib/flotilla-${mode}`, log })
  assert.is(driver.kind, 'system')
  assert.match(reason, /root/)
  await driver.close()
})

if (mode === 'system') {
  test("a Flotilla unit replaces a package's running unit, which is restored on removal", async () => {
    const programOf = (name: string) => readFileSync(`/proc/${pidOf(name)}/cmdline`, 'utf8').split('\0')[1]
    const runs = (time: string) => until(() => programOf('pack.service') === time, { what: `sleep ${time}` })
    packageUnit('pack.service', '[Service]\nExecStart=/bin/sleep 1111')
    for (const ranBefore of [true, false]) {
      manager(ranBefore ? 'start' : 'stop', 'pack.service')
      const first = await openDriver()
      const file = { name: 'pack.service', content: '[Service]\nExecStart=/bin/sleep 2222\n' }
      assert.equal(await first.install([file]), [{ name: 'pack.service' }])
      await first.start(['pack.service'])
      await runs('2222')
      await first.close()
      await withDriver(async (driver) => void (await driver.remove(['pack.service'])))
      if (ranBefore) await runs('1111')
      else assert.is(pidOf('pack.service'), 0)
      assert.equal(readdirSync(unitDir), [])
    }
    rmSync('/etc/systemd/system-generators/packages')
    manager('daemon-reload')
  })

  test('no operation touches an essential unit of the machine', () =>
    withDriver(async (driver) => {
      const before = pidOf('dbus.service')
      const [installed] = await driver.install([{ name: 'dbus.service', content: SLEEPER }])
      assert.match(installed?.refused ?? '', /is an essential unit of the machine/)
      await driver.stop(['dbus.service'])
      assert.match((await driver.restart(['dbus.service']))[0]?.refused ?? '', /is an essential unit of the machine/)
      await driver.remove(['dbus.service'])
      assert.is(pidOf('dbus.service'), before)
    }))

  test('calls fail while the bus is down, then the driver reconnects and requests a resync', () =>
    withDriver(async (driver) => {
      await driver.install([{ name: 'a.service', content: `${SLEEPER}Restart=always\n` }])
      await driver.start(['a.service'])
      const stopping = new AbortController()
      const hints = driver.changes(stopping.signal)[Symbol.asyncIterator]()
      await hints.next()
      execFileSync('systemctl', ['kill', '--signal=KILL', 'dbus.service'])
      while (!((await hints.next()).value ?? ['']).includes(''));
      stopping.abort()
      await until(() => isActive(driver, 'a.service'), { what: 'the unit to be seen again' })
      assert.equal(await driver.restart(['a.service']), [{ name: 'a.service' }])
    }))

  test('the driver keeps working after systemd re-executes', () =>
    withDriver(async (driver) => {
      await driver.install([{ name: 'a.service', content: SLEEPER }])
      execFileSync('systemctl', ['daemon-reexec'])
      const start = async () => (await driver.start(['a.service'])).every(({ refused }) => refused === undefined)
      await until(start, { what: 'the start to be taken' })
      await until(() => isActive(driver, 'a.service'), { what: 'a.service to run' })
    }))
}

test('a missing systemd is reported within the deadline', async () => {
  const nowhere = { socketPath: '/run/no-such-socket', isBus: true }
  const error = await openSystemdDriver({ kind, unitDir, log, address: nowhere, connectTimeoutMs: 200 }).then(
    () => undefined,
    (failure: unknown) => failure,
  )
  assert.instance(error, DriverUnavailableError)
})

unitDriverSuite(`systemd (${mode})`, { open })
test.run()
