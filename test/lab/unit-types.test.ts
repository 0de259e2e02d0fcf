// extended, deadline: 60 s
// The file is long because its tests share one machine; a second file would have to boot another.
/** Every systemd unit type on a real machine: status, content changes, limits and [Install]. */
import * as assert from 'uvu/assert'
import { Machine } from '../../crds/machine/machine.ts'
import { Unit } from '../../crds/unit/unit.ts'
import { findInitPid, findLabResources } from '../support/lab/traces.ts'
import { runProcess } from '../support/processes/process.ts'
import { type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

type Spec = Partial<Unit['spec']> & { readonly content: string }

const SLEEPER = '[Service]\nExecStart=/bin/sleep infinity\n'
const MIB = 1024 * 1024
const RUNTIME = '/run/systemd/system'

const test = suiteOf('unit types', { needs: ['lab'] })
let product: Product
let machinePid: number | undefined

test.before(async () => {
  product = await startProduct(['up', '--machines', '1'])
  machinePid = await findInitPid(product.dataDir, 'm1')
  assert.ok(machinePid, 'm1 runs')
})

test.after(async () => {
  if (product === undefined) return // startup failed, which is already reported
  assert.is((await product.stop()).code, 0)
  assert.equal(await findLabResources(product.dataDir), [])
})

function apply(name: string, spec: Spec): Promise<Unit> {
  return product.admin.create(Unit, { metadata: { name }, spec })
}

function change(name: string, spec: Record<string, unknown>): Promise<Unit> {
  return product.admin.patch(Unit, name, { type: 'merge', body: { spec } })
}

async function remove(...names: readonly string[]): Promise<void> {
  await Promise.all(names.map((name) => product.admin.delete(Unit, name)))
  const left = async () =>
    (await product.admin.list(Unit)).items.every(({ metadata }) => !names.includes(metadata.name))
  await until(left, { what: `${names.join(', ')} to go` })
}

function active({ metadata, status }: Unit) {
  const condition = status?.conditions?.find(({ type }) => type === 'Active')
  return condition?.observedGeneration === metadata.generation ? condition : undefined
}

/** Returns the unit once its Active condition has this reason for the current spec. */
function waitForUnit(name: string, reason: string, condition: (unit: Unit) => boolean = () => true): Promise<Unit> {
  const check = async () => {
    const unit = await product.admin.get(Unit, name)
    if (active(unit)?.reason !== reason || !condition(unit)) throw new Error(JSON.stringify(unit.status))
    return unit
  }
  return until(check, { what: `${name} to be ${reason}`, timeoutMs: 8_000 })
}

const messageOf = (unit: Unit): string => active(unit)?.message ?? ''
const pidOf = ({ status }: Unit): number => status?.systemd?.mainPID ?? 0
const sub = ({ status }: Unit): string => `${status?.systemd?.activeState}/${status?.systemd?.subState}`

/** Runs in the machine's namespaces directly, because going through its agent starts a Flotilla process each time. */
async function inside(script: string): Promise<string> {
  const argv = ['nsenter', '--all', `--target=${machinePid}`, '--wd=/', 'sh', '-c', script]
  return (await runProcess(argv, { timeoutMs: 10_000 })).stdout.trim()
}

function show(unit: string, property: string): Promise<string> {
  return inside(`systemctl show -P ${property} '${unit}'`)
}

/** The limits that the kernel enforces for the unit's cgroup, with cgroup v1 or v2. */
async function enforced(unit: string): Promise<{ cpu: string; memory: number; tasks: number }> {
  const group = await show(unit, 'ControlGroup')
  const files = ['memory.limit_in_bytes memory.max', 'pids.max', 'cpu.cfs_quota_us cpu.max']
  const paths = files.map((names) =>
    names.split(' ').flatMap((file) => [`/sys/fs/cgroup/*${group}/${file}`, `/sys/fs/cgroup${group}/${file}`]),
  )
  const script = paths.map((some) => `cat ${some.join(' ')} 2>/dev/null | head -1`).join('; ')
  const [memory, tasks, quota] = (await inside(script)).split('\n')
  return { cpu: quota?.split(' ')[0] ?? '', memory: Number(memory), tasks: Number(tasks) }
}

test('sockets, timers, paths, mounts, slices and targets are Active with their own substates', async () => {
  const units: Readonly<Record<string, Spec>> = {
    'door.service': { content: SLEEPER, desiredState: 'loaded' },
    'door.socket': { content: '[Socket]\nListenStream=9101\n' },
    'tick.service': { content: '[Service]\nType=oneshot\nExecStart=/bin/true\n', desiredState: 'loaded' },
    'tick.timer': { content: '[Timer]\nOnActiveSec=1h\n' },
    'drop.service': {
      content: '[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/rm /run/drop\n',
      desiredState: 'loaded',
    },
    'drop.path': { content: '[Path]\nPathExists=/run/drop\n' },
    'srv-disk.mount': { content: '[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/srv/disk\nOptions=size=1M\n' },
    'cell.slice': { content: '[Slice]\nTasksMax=40\n' },
    'celled.service': { content: `${SLEEPER}Slice=cell.slice\n` },
    'set.target': { content: '[Unit]\nWants=wanted.service\n' },
  }
  await apply('wanted.service', { content: SLEEPER, desiredState: 'loaded' })
  await waitForUnit('wanted.service', 'Stopped')
  await Promise.all(Object.entries(units).map(([name, spec]) => apply(name, spec)))
  const expected = {
    'door.socket': 'active/listening',
    'tick.timer': 'active/waiting',
    'drop.path': 'active/waiting',
    'srv-disk.mount': 'active/mounted',
    'cell.slice': 'active/active',
    'celled.service': 'active/running',
    'set.target': 'active/active',
    'wanted.service': 'active/running',
  }
  for (const [name, state] of Object.entries(expected)) assert.is(sub(await waitForUnit(name, 'Running')), state, name)
  assert.match(await inside('grep /srv/disk /proc/mounts'), /tmpfs.*size=1024k/)
  assert.is(await show('celled.service', 'ControlGroup'), '/cell.slice/celled.service')
  assert.is((await product.admin.get(Unit, 'wanted.service')).status?.currentState, 'loaded')
})

test('a listening port is reported by its unit, or else by the machine', async () => {
  const listeners = async () => (await product.admin.get(Unit, 'door.socket')).status?.listens
  await until(listeners, { what: 'the port of the socket', timeoutMs: 15_000 })
  assert.equal(await listeners(), [{ port: 9101, protocol: 'TCP', address: '::' }])
  const others = await until(
    async () => {
      const { status } = await product.admin.get(Machine, 'm1')
      return status?.listens?.some(({ unit }) => unit === 'flotilla-agent.service') && status.listens
    },
    { what: 'the port of the agent' },
  )
  assert.not(others.some(({ port }) => port === 9101))
})

test('a path unit starts its service when the file appears', async () => {
  await inside('touch /run/drop')
  await waitForUnit('drop.service', 'Completed', ({ status }) => status?.systemd?.subState === 'exited')
  assert.is(await inside('ls /run/drop 2>/dev/null'), '')
})

test("a unit type that the machine may not support runs or reports systemd's error", async () => {
  await inside('dd if=/dev/zero of=/srv/swapfile bs=1M count=4 && chmod 600 /srv/swapfile && mkswap /srv/swapfile')
  await Promise.all([
    apply('srv-swapfile.swap', { content: '[Swap]\nWhat=/srv/swapfile\n' }),
    apply('srv-auto.mount', { content: '[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/srv/auto\n', desiredState: 'loaded' }),
    apply('srv-auto.automount', { content: '[Automount]\nWhere=/srv/auto\n' }),
    apply('srv-none.mount', { content: '[Mount]\nWhat=/dev/no-such\nType=ext4\nWhere=/srv/none\n' }),
  ])
  for (const name of ['srv-swapfile.swap', 'srv-auto.automount']) {
    const verdict = await until(
      async () => {
        const unit = await product.admin.get(Unit, name)
        const condition = active(unit)
        return (condition?.status === 'True' || condition?.reason === 'Failed') && condition
      },
      { what: `a verdict about ${name}` },
    )
    if (verdict && verdict.status === 'False') assert.match(verdict.message ?? '', /not supported.*unsupported/, name)
  }
  assert.match(messageOf(await waitForUnit('srv-none.mount', 'Failed')), /\/dev\/no-such does not exist/)
  await remove('srv-swapfile.swap', 'srv-auto.automount', 'srv-auto.mount', 'srv-none.mount')
})

test('types that cannot be loaded from a file are NotSupported', async () => {
  const names = ['made.scope', 'old.snapshot', 'old.busname']
  await Promise.all(names.map((name) => apply(name, { content: '[Unit]\nDescription=nothing\n' })))
  assert.match(messageOf(await waitForUnit('made.scope', 'NotSupported')), /cannot be created from a file/)
  assert.match(messageOf(await waitForUnit('old.snapshot', 'NotSupported')), /removed in systemd/)
  assert.match(messageOf(await waitForUnit('old.busname', 'NotSupported')), /removed in systemd/)
  await remove(...names)
})

test('content that fails to load leaves the unit running, and the condition gives the reason', async () => {
  await apply('web.service', { content: SLEEPER })
  const before = await waitForUnit('web.service', 'Running')
  await change('web.service', { content: `${SLEEPER}ExecStart=/bin/true\n` })
  const refused = await waitForUnit('web.service', 'Refused')
  assert.match(messageOf(refused), /web\.service has a bad unit file setting.*more than one ExecStart=/)
  assert.match(messageOf(refused), new RegExp(`is still running as process ${pidOf(before)}`))
  assert.equal([pidOf(refused), refused.status?.hash], [pidOf(before), before.status?.hash])
  assert.is(await show('web.service', 'MainPID'), String(pidOf(before)))
  const candidates = () => inside('ls -A /var/lib/flotilla/agent/units | grep verify')
  await until(async () => (await candidates()) === '', { what: 'the candidate to be gone' })
})

test('settings that systemd ignores are reported in a condition until they are fixed', async () => {
  const dropIns = [{ name: 'more.conf', content: '[Service]\nTimoutSec=3\n' }]
  const content = '[Service]\nMemoryMax=1 GB\nExecStart=/bin/sleep infinity\n[X-Fleet]\nMachineOF=a.service\n'
  await apply('vain.service', { content, dropIns })
  const ignored = async (pattern: RegExp) => {
    const { status } = await product.admin.get(Unit, 'vain.service')
    const { status: is, message = '' } = status?.conditions?.find(({ type }) => type === 'ContentUnderstood') ?? {}
    return pattern.test(`${is} ${message}`)
  }
  const words =
    /^False line 2: Invalid memory limit '1 GB', ignoring.*; drop-in more.conf line 2: Unknown key .*TimoutSec.*; line 5: \[X-Fleet\] MachineOF= is/
  await until(() => ignored(words), { what: 'systemd’s words' })
  const repaired = { content: '[Service]\nMemoryMax=1G\nExecStart=/bin/sleep infinity\n', dropIns: null }
  await change('vain.service', repaired)
  await until(() => ignored(/^True /), { what: 'the condition to turn' })
})

test('restoring the old content causes no restart, and valid new content replaces it', async () => {
  const pid = await show('web.service', 'MainPID')
  await change('web.service', { content: SLEEPER })
  assert.is(String(pidOf(await waitForUnit('web.service', 'Running'))), pid)
  await change('web.service', { content: `${SLEEPER}Bogus=1\n` })
  await waitForUnit('web.service', 'Running', (unit) => ![0, Number(pid)].includes(pidOf(unit)))
})

test('a bad drop-in, and a bad socket for a valid service, are both rejected', async () => {
  const pid = pidOf(await waitForUnit('web.service', 'Running'))
  await change('web.service', { dropIns: [{ name: 'bad.conf', content: '[Service]\nType=oneshot\nRestart=always\n' }] })
  assert.match(messageOf(await waitForUnit('web.service', 'Refused')), /Type=oneshot/)
  await change('door.socket', { content: '[Socket]\nBacklog=5\n' })
  assert.match(messageOf(await waitForUnit('door.socket', 'Refused')), /no Listen setting/)
  assert.is(await show('door.socket', 'SubState'), 'listening')
  await change('web.service', { dropIns: null })
  assert.is(pidOf(await waitForUnit('web.service', 'Running')), pid)
})

test('limits apply immediately without a restart, and survive a daemon-reload', async () => {
  const pid = pidOf(await waitForUnit('web.service', 'Running'))
  const limits = { cpu: '500m', memory: '64Mi', tasks: 30 }
  await change('web.service', { resources: { limits } })
  const strict = { cpu: '50000', memory: 64 * MIB, tasks: 30 }
  const isStrict = async () => assert.equal(await enforced('web.service'), strict) === undefined
  await until(isStrict, { what: 'the limits in the cgroup' })
  await inside('systemctl daemon-reload')
  assert.equal(await enforced('web.service'), strict)
  assert.is(pidOf(await waitForUnit('web.service', 'Running')), pid)
})

test('a changed limit is applied, and a removed one reverts to the value in the content', async () => {
  const pid = pidOf(await waitForUnit('web.service', 'Running'))
  await change('web.service', { resources: { limits: { cpu: 2, memory: null } } })
  await until(async () => (await enforced('web.service')).memory > 64 * MIB, { what: 'memory to be free again' })
  const { cpu, tasks } = await enforced('web.service')
  assert.equal([cpu, tasks], ['200000', 30])
  await change('web.service', { resources: null })
  await until(async () => (await enforced('web.service')).tasks !== 30, { what: 'tasks to be free again' })
  assert.is((await show('web.service', 'DropInPaths')).includes('flotilla-limits'), false)
  assert.is(pidOf(await waitForUnit('web.service', 'Running')), pid)
})

test('the limits of a slice apply to its units without stopping them', async () => {
  const pid = pidOf(await waitForUnit('celled.service', 'Running'))
  await change('cell.slice', { resources: { limits: { memory: '128Mi' } } })
  await until(async () => (await enforced('cell.slice')).memory === 128 * MIB, { what: "the slice's limit" })
  await change('cell.slice', { content: '[Slice]\nTasksMax=20\n' })
  await until(async () => (await enforced('cell.slice')).tasks === 20, { what: "the slice's new content" })
  assert.is(pidOf(await waitForUnit('celled.service', 'Running')), pid)
})

test('limits apply from the start, and a timer cannot have limits', async () => {
  await apply('small.service', { content: SLEEPER, resources: { limits: { tasks: 7 } } })
  await waitForUnit('small.service', 'Running')
  assert.is((await enforced('small.service')).tasks, 7)
  const refused = await change('tick.timer', { resources: { limits: { tasks: 7 } } }).catch((error: Error) => error)
  assert.match(String(refused), /a timer unit has no processes/)
})

test('new content of a target stops nothing and starts its new dependencies', async () => {
  const pid = pidOf(await waitForUnit('wanted.service', 'Running'))
  await apply('also.service', { content: SLEEPER, desiredState: 'loaded' })
  await waitForUnit('also.service', 'Stopped')
  await change('set.target', { content: '[Unit]\nWants=wanted.service also.service\n' })
  await waitForUnit('also.service', 'Running')
  assert.is(pidOf(await waitForUnit('wanted.service', 'Running')), pid)
})

test('each update of a socket restarts its running service', async () => {
  await change('door.service', { desiredState: 'launched' })
  await change('door.socket', { content: '[Socket]\nListenStream=9102\n' })
  let pid = pidOf(await waitForUnit('door.service', 'Running'))
  for (const port of [9103, 9104, 9105]) {
    await change('door.socket', { content: `[Socket]\nListenStream=${port}\n` })
    await until(async () => (await show('door.socket', 'Listen')).includes(String(port)), { what: `port ${port}` })
    await waitForUnit('door.socket', 'Running')
    const next = await waitForUnit('door.service', 'Running', (unit) => ![0, pid].includes(pidOf(unit)))
    pid = pidOf(next)
  }
})

test('a socket created after its service still listens', async () => {
  await apply('late.service', { content: SLEEPER })
  await waitForUnit('late.service', 'Running')
  await apply('late.socket', { content: '[Socket]\nListenStream=9106\n' })
  assert.match(messageOf(await waitForUnit('late.socket', 'Running')), /running|listening/)
  await waitForUnit('late.service', 'Running')
  await remove('late.socket', 'late.service')
})

test('a busy mount stays mounted and reports the failure', async () => {
  await inside('systemd-run --unit=busy sh -c "cd /srv/disk && exec sleep 60"')
  await until(async () => (await inside('ls -l /proc/*/cwd | grep /srv/disk')) !== '', { what: 'the mount to be busy' })
  await change('srv-disk.mount', { content: '[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/srv/disk\nOptions=size=2M\n' })
  await waitForUnit('srv-disk.mount', 'Running', (unit) => /its last change failed/.test(messageOf(unit)))
  await inside('systemctl stop busy.service')
})

test('[Install] links are created and removed with their content', async () => {
  const install = (lines: string) => ({ content: `${SLEEPER}[Install]\n${lines}` })
  const links = (unit: string) => inside(`cd ${RUNTIME} && find . -type l -lname '*/${unit}' | sort`)
  await apply('main.service', install('WantedBy=multi-user.target\nAlias=chief.service\nAlso=aide.service\n'))
  await apply('aide.service', install('RequiredBy=set.target\n'))
  await Promise.all(['main.service', 'aide.service'].map((name) => waitForUnit(name, 'Running')))
  const aides = './aide.service\n./set.target.requires/aide.service'
  assert.is(await links('main.service'), './chief.service\n./main.service\n./multi-user.target.wants/main.service')
  assert.is(await links('aide.service'), aides)
  assert.is(await inside('systemctl is-enabled main.service'), 'enabled-runtime')

  const pid = await show('main.service', 'MainPID')
  await change('main.service', install('WantedBy=other.target\n'))
  await waitForUnit('main.service', 'Running', (unit) => ![0, Number(pid)].includes(pidOf(unit)))
  assert.is(await links('main.service'), './main.service\n./other.target.wants/main.service')
  await change('main.service', install('Alias=wrong.socket\n'))
  assert.match(messageOf(await waitForUnit('main.service', 'Refused')), /wrong\.socket|Invalid/)
  assert.is(await links('main.service'), './main.service\n./other.target.wants/main.service')

  await remove('main.service')
  const gone = async () => (await links('main.service')) === ''
  await until(gone, { what: 'the links to go' })
  assert.is(await links('aide.service'), aides, 'Also= is no reason to take those of another unit')
})

test('limits, links and mounts are restored after a reboot', async () => {
  const before = machinePid
  await inside('systemctl reboot')
  const isNew = async () => {
    machinePid = await findInitPid(product.dataDir, 'm1')
    return machinePid !== undefined && machinePid !== before
  }
  await until(isNew, { what: 'the next boot', timeoutMs: 15_000 })
  const isBack = async () =>
    (await enforced('small.service')).tasks === 7 && (await show('srv-disk.mount', 'ActiveState')) === 'active'
  await until(isBack, { what: 'the limited service and the mount', timeoutMs: 15_000 })
  await waitForUnit('aide.service', 'Running')
  assert.match(await inside(`ls ${RUNTIME}/set.target.requires`), /aide\.service/)
})

test('deleting the units leaves nothing on the machine', async () => {
  const { items } = await product.admin.list(Unit)
  await remove(...items.map(({ metadata }) => metadata.name))
  const left = () =>
    inside(`find ${RUNTIME} /var/lib/flotilla/agent/units -lname '*flotilla/agent*' -o -name '*.d' -path '*agent*'`)
  await until(async () => (await left()) === '', { what: 'no link to be left' })
  assert.is(await inside('grep -c /srv/disk /proc/mounts'), '0')
})

test('systemd instantiates templates for a connection, a failure and a dependency', async () => {
  await apply('greet.socket', { content: '[Socket]\nListenStream=127.0.0.1:2007\nAccept=yes\n' })
  await apply('greet@.service', { content: '[Service]\nExecStart=-/bin/cat\nStandardInput=socket\n' })
  await apply('failing.service', { content: '[Unit]\nOnFailure=mail@%n.service\n[Service]\nExecStart=/bin/false\n' })
  await apply('mail@.service', { content: '[Service]\nType=oneshot\nExecStart=/bin/touch /run/mail-%i\n' })
  await until(() => inside('ls /run/mail-failing.service'), { what: 'the mail about the failure' })
  const greet = 'exec 3<>/dev/tcp/127.0.0.1/2007; echo hello >&3; head -n 1 <&3'
  await until(async () => (await inside(`bash -c '${greet}'`)) === 'hello', { what: 'an answer of the service' })
  await remove('greet.socket', 'greet@.service', 'failing.service', 'mail@.service')
  await until(async () => (await inside('ls /run/systemd/system | grep @')) === '', { what: 'the templates to go' })
})

test.run()
