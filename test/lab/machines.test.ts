/** Real lab machines on this host. The file is long because its tests share a lab of three machines. */

import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { connect, createServer, type Server } from 'node:net'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type Lab, type Machine, missingForLab, openLab, removeLeftovers } from '../../bin/lab/index.ts'
import { buildTestProgram } from '../support/builds/built-program.ts'
import { listNodeBinds } from '../support/lab/node-binds.ts'
import { startProcess } from '../support/processes/process.ts'
import { suiteOf } from '../support/requirements.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const RUNNING_TIMEOUT_MS = 15_000
const PORT = 9000
const silent = () => undefined
const log = { debug: silent, info: silent, warn: silent }

/** Sends its hostname to each client. Runs from a bind-mounted file, reads a bind-mounted directory and starts at boot. */
const GREETER = `[Service]
Environment=PORT=${PORT}
ExecStart=/opt/flotilla/node /opt/greeter/greeter.mjs
[Install]
WantedBy=multi-user.target
`
const GREETER_SOURCE = `import { createServer } from 'node:net'
import { hostname } from 'node:os'
createServer((socket) => socket.end(hostname())).listen(Number(process.env.PORT))
`
/** Allocates 200 MB under a 30 MB limit. The allocation is bounded, so a broken limit fails only the test. */
const HOG = `[Service]
MemoryMax=30M
ExecStart=/usr/bin/bash -c 'exec tail -n 1 <(head -c 200M /dev/zero) >/dev/null'
`

const dataDir = tempDir()
const test = suiteOf('machines of a lab', { needs: ['lab'] })
let lab: Lab
let server: Server
let serverPort: number
let machines: readonly [Machine, Machine, Machine]

async function createThree(target: Lab): Promise<readonly [Machine, Machine, Machine]> {
  const scripts = tempDir()
  writeFileSync(join(scripts, 'greeter.mjs'), GREETER_SOURCE)
  const options = {
    binds: [...listNodeBinds('/opt/flotilla/node'), { source: scripts, target: '/opt/greeter' }],
    files: [{ path: '/etc/flotilla/given', content: 'by the caller', mode: 0o600 }],
    units: [
      { name: 'greeter.service', content: GREETER, enable: true },
      { name: 'hog.service', content: HOG },
    ],
  }
  return Promise.all([target.create('m1', options), target.create('m2', options), target.create('m3', options)])
}

async function inside(machine: Machine, script: string): Promise<string> {
  const { code, stdout, stderr } = await machine.exec(['bash', '-c', script])
  if (code !== 0) throw new Error(`${machine.name}: ${script}: ${code} ${stderr}`)
  return stdout.trim()
}

/** Connects from a machine and returns the response, or undefined if there is none in time. */
async function receive(from: Machine, address: string, port = PORT, seconds = 10): Promise<string | undefined> {
  const script = `exec 3<>/dev/tcp/${address}/${port} && cat <&3`
  const { code, stdout } = await from.exec(['timeout', String(seconds), 'bash', '-c', script])
  return code === 0 ? stdout : undefined
}

/** Waits only a second, because a slow host can only confirm the result. */
async function isCutOff(from: Machine, address: string, port = PORT): Promise<boolean> {
  return (await receive(from, address, port, 1)) === undefined
}

async function reaches(from: Machine, to: Machine): Promise<boolean> {
  return (await receive(from, to.address)) === to.name
}

/** All host resources that have a lab's prefix. */
function traces(id: string): string[] {
  const named = (directory: string) =>
    (existsSync(directory) ? readdirSync(directory) : []).filter((name) => name.includes(id))
  // Unlike readdir, find tolerates cgroups that disappear during the scan.
  const found = spawnSync('find', ['/sys/fs/cgroup', '-path', `*${id}*`], { encoding: 'utf8' })
  const cgroups = found.stdout.split('\n').filter((path) => path !== '')
  const mounts = readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .filter((line) => line.includes(`fl${id}`))
  return [...cgroups, ...mounts, ...processes(id), ...named('/run/netns'), ...named('/sys/class/net'), ...named('/run')]
}

/** A lab's running processes, identified by command line and cgroup. */
function processes(id: string): string[] {
  const read = (path: string) => {
    try {
      return readFileSync(path, 'utf8')
    } catch {
      return '' // the process has exited
    }
  }
  const pids = readdirSync('/proc').filter((name) => /^\d+$/.test(name) && isAlive(Number(name)))
  return pids.filter((pid) => `${read(`/proc/${pid}/cmdline`)}${read(`/proc/${pid}/cgroup`)}`.includes(`fl${id}`))
}

function isAlive(pid: number): boolean {
  try {
    return !/\) [ZX]/.test(readFileSync(`/proc/${pid}/stat`, 'utf8'))
  } catch {
    return false
  }
}

test.before(async () => {
  lab = await openLab({ dataDir, log })
  machines = await createThree(lab)
  server = createServer((socket) => socket.end('root side'))
  await new Promise<void>((resolve) => server.listen(0, lab.hostAddress, resolve))
  const bound = server.address()
  serverPort = typeof bound === 'object' && bound ? bound.port : 0
})

test.after(async () => {
  server.close()
  await lab.close()
})

test('a host that supports the lab reports no unmet requirements', async () => {
  assert.is(await missingForLab(), undefined)
})

test('every machine completes its boot without failed units', async () => {
  const words = await Promise.all(machines.map((machine) => machine.waitRunning(RUNNING_TIMEOUT_MS)))
  const failed = await Promise.all(machines.map((machine) => inside(machine, 'systemctl --failed --no-legend')))
  assert.equal(failed, ['', '', ''])
  assert.equal(words, ['running', 'running', 'running'])
})

test('every machine has its own identity, and PID 1 is systemd', async () => {
  const identify =
    'hostname; cat /etc/machine-id /proc/sys/kernel/random/boot_id; cat /proc/1/comm; busctl list >/dev/null'
  const seen = await Promise.all(machines.map(async (machine) => (await inside(machine, identify)).split('\n')))
  assert.equal(
    seen,
    machines.map((machine) => [machine.name, machine.machineId, machine.bootId(), 'systemd']),
  )
  assert.is(new Set(seen.flat()).size, 3 * 3 + 1)
})

test('a machine has its address in the CoreOS environment variables', async () => {
  for (const machine of machines)
    assert.is(
      await inside(machine, '. /etc/environment; echo "$COREOS_PRIVATE_IPV4 $COREOS_PUBLIC_IPV4"'),
      `${machine.address} ${machine.address}`,
    )
})

test('each machine has its own journal', async () => {
  const [m1, m2] = machines
  await inside(m1, 'echo only m1 says this | systemd-cat -t lab-test; journalctl --sync')
  const read = ['journalctl', '-q', '-o', 'cat', '-t', 'lab-test']
  assert.is((await m1.exec(read)).stdout, 'only m1 says this\n')
  assert.is((await m2.exec(read)).stdout, '')
})

test("a machine contains none of the host's users, secrets or files", async () => {
  const [m1] = machines
  assert.is(await inside(m1, "awk -F: '$2 != \"*\"' /etc/shadow; awk -F: '$3 >= 1000 && $3 != 65534' /etc/passwd"), '')
  assert.is(await inside(m1, 'ls -A /home /mnt /srv | grep -v :$ ; ls -A /etc/ssl/private 2>/dev/null; true'), '')
  assert.is.not((await m1.exec(['touch', '/usr/written'])).code, 0)
})

test('machines and the host reach each other over TCP', async () => {
  for (const from of machines) {
    for (const to of machines) await until(() => reaches(from, to), { what: `${from.name} hears ${to.name}` })
    assert.is(await receive(from, lab.hostAddress, serverPort), 'root side')
    assert.is(await receivedHere(from.address), from.name)
  }
})

test('a machine is created with the given file and unit, and starts the unit', async () => {
  const [m1] = machines
  assert.is(await inside(m1, 'stat -c %a /etc/flotilla/given; cat /etc/flotilla/given'), '600\nby the caller')
  assert.is(await inside(m1, 'systemctl is-active greeter.service'), 'active')
  assert.is((await m1.exec(['systemctl', 'is-enabled', 'hog.service'])).stdout.trim(), 'static')
})

test('exec passes stdin, stdout, stderr and the exit status, and enforces its timeout', async () => {
  const [m1] = machines
  const result = await m1.exec(['sh', '-c', 'cat; echo bad >&2; exit 7'], { input: 'said' })
  assert.equal(result, { code: 7, stdout: 'said', stderr: 'bad\n' })
  await rejects(() => m1.exec(['sleep', '314'], { timeoutMs: 100 }), /timed out after 100 ms/)
  await until(async () => (await m1.exec(['pgrep', '-f', 'sleep 314'])).code === 1, {
    what: 'the late command is gone',
  })
  await rejects(() => m1.exec(['yes'], { maxOutputBytes: 10_000 }), /exceeded its output limit/)
})

test("a unit's memory limit is enforced", async () => {
  const [m1] = machines
  await inside(m1, 'systemctl start hog.service')
  const result = await until(
    async () => /^Result=(oom-kill|signal)$/m.exec(await inside(m1, 'systemctl show hog -p Result'))?.[1],
    { what: 'the hog is killed', timeoutMs: 10_000 },
  )
  assert.ok(result)
  await inside(m1, 'systemctl reset-failed hog.service')
})

test('reboot starts a new boot on the same disk', async () => {
  const [, m2] = machines
  const before = { bootId: m2.bootId(), machineId: m2.machineId, address: m2.address }
  await inside(m2, 'echo kept >/var/lib/kept; echo lost >/run/lost')
  const endings: string[] = []
  const unsubscribe = m2.onExit((ending) => endings.push(ending))
  await m2.reboot()
  await m2.reboot() // requested while it is still booting
  unsubscribe()
  assert.is(await m2.waitRunning(RUNNING_TIMEOUT_MS), 'running')
  assert.equal(endings, ['reboot', 'reboot'])
  assert.is.not(m2.bootId(), before.bootId)
  assert.is(await inside(m2, 'cat /proc/sys/kernel/random/boot_id'), m2.bootId())
  assert.is(
    await inside(m2, 'cat /var/lib/kept; ls /run/lost 2>/dev/null; cat /etc/machine-id'),
    `kept\n${before.machineId}`,
  )
  await until(() => reaches(machines[0], m2), { what: 'm2 is reached again at its old address' })
})

test('a machine that is rebooted from inside boots again', async () => {
  const [, m2] = machines
  const { promise, stop } = nextEnding(m2)
  await m2.exec(['systemd-run', '--on-active=0', 'systemctl', 'reboot'])
  assert.is(await promise, 'reboot')
  stop()
  assert.is(await m2.waitRunning(RUNNING_TIMEOUT_MS), 'running')
})

test('SIGKILL of PID 1 is reported as a crash, and /var survives it', async () => {
  const [, , m3] = machines
  await inside(m3, 'echo kept >/var/lib/kept; sync')
  const { promise, stop } = nextEnding(m3)
  process.kill(m3.pid() ?? Number.NaN, 'SIGKILL')
  assert.is(await promise, 'crash')
  stop()
  assert.is(m3.state, 'off')
  await rejects(() => m3.exec(['true']), /m3 is off/)
  await rejects(() => m3.waitRunning(1_000), /m3 is off/)
  await m3.start()
  assert.is(await m3.waitRunning(RUNNING_TIMEOUT_MS), 'running')
  assert.is(await inside(m3, 'cat /var/lib/kept'), 'kept')
})

test('a powered-off machine stays off until started, and power operations are idempotent', async () => {
  const [, , m3] = machines
  await m3.start()
  const { promise, stop } = nextEnding(m3)
  await m3.poweroff()
  assert.is(await promise, 'poweroff')
  stop()
  assert.is(m3.state, 'off')
  await m3.kill()
  await m3.start()
  await m3.waitRunning(RUNNING_TIMEOUT_MS)
})

test('a frozen machine does not respond, resumes when thawed and can be killed', async () => {
  const [m1, m2] = machines
  await m2.freeze()
  assert.is(m2.state, 'frozen')
  assert.ok(await isCutOff(m1, m2.address))
  await rejects(() => m2.exec(['true'], { timeoutMs: 200 }), /timed out after/)
  await m2.thaw()
  assert.is(m2.state, 'on')
  await until(() => reaches(m1, m2), { what: 'm2 answers again' })
  await m2.freeze()
  await m2.kill()
  await m2.start()
  assert.is(await m2.waitRunning(RUNNING_TIMEOUT_MS), 'running')
})

test('a disconnected machine stays unreachable across a reboot until it is reconnected', async () => {
  const [m1, m2] = machines
  await m2.cut()
  assert.ok(await isCutOff(m1, m2.address))
  assert.ok(await isCutOff(m2, lab.hostAddress, serverPort))
  await m2.kill()
  await m2.start()
  await m2.waitRunning(RUNNING_TIMEOUT_MS)
  assert.ok(await isCutOff(m1, m2.address))
  await m2.heal()
  await until(() => reaches(m1, m2), { what: 'm2 is reached again' })
  assert.is(await receive(m2, lab.hostAddress, serverPort), 'root side')
})

test('a machine that is partitioned from one peer still reaches the others and the host', async () => {
  const [m1, m2, m3] = machines
  await m1.isolate(['m2'])
  assert.equal(
    [await isCutOff(m1, m2.address), await isCutOff(m2, m1.address), await reaches(m1, m3)],
    [true, true, true],
  )
  assert.is(await receive(m1, lab.hostAddress, serverPort), 'root side')
  await m1.heal()
  assert.equal([await reaches(m1, m2), await reaches(m2, m1)], [true, true])
  await m1.isolate()
  assert.equal(
    [await isCutOff(m1, m2.address), await isCutOff(m3, m1.address), await reaches(m2, m3)],
    [true, true, true],
  )
  await m1.heal()
})

test('a machine is destroyed with its disk, and its name and address are free again', async () => {
  const extra = await lab.create('extra')
  const { address, machineId } = extra
  await extra.destroy()
  await extra.destroy()
  assert.not.ok(existsSync(join(dataDir, 'machines/extra')))
  const again = await lab.create('extra')
  assert.is(again.address, address)
  assert.is.not(again.machineId, machineId)
  await again.destroy()
})

test('an invalid machine is rejected and leaves nothing behind', async () => {
  await rejects(() => lab.create('Not_A_Name'), /must be 1-63/)
  await rejects(() => lab.create('m1'), /already exists/)
  await rejects(() => lab.create('x', { files: [{ path: '/usr/x', content: '' }] }), /is not a normalized path below/)
  await rejects(() => lab.create('x', { files: [{ path: '/var/run/x', content: '' }] }), /resolves outside the machine/)
  await rejects(
    () => lab.create('x', { binds: [{ source: '/nowhere', target: '/opt/x' }] }),
    /'\/nowhere' does not exist/,
  )
  await rejects(() => lab.create('x', { signal: AbortSignal.abort(new Error('no more')) }), /no more/)
  assert.equal(
    lab.machines().map(({ name }) => name),
    ['m1', 'm2', 'm3'],
  )
  assert.equal(
    traces(lab.id).filter((trace) => /-x\b|\/x\b/.test(trace)),
    [],
  )
})

test('an open lab cannot be opened again or cleaned up', async () => {
  await rejects(() => openLab({ dataDir: join(dataDir, '.'), log }), /in use by another process/)
  await rejects(() => removeLeftovers(dataDir), /in use by a running flotilla/)
  assert.is(await machines[0].waitRunning(RUNNING_TIMEOUT_MS), 'running')
})

test('two labs use separate networks, and closing one removes all its resources', async () => {
  const second = await openLab({ dataDir: tempDir(), log })
  const [a, b] = await Promise.all([second.create('m1'), second.create('m2')])
  await Promise.all([a.waitRunning(RUNNING_TIMEOUT_MS), b.waitRunning(RUNNING_TIMEOUT_MS)])
  assert.is.not(second.cidr, lab.cidr)
  assert.is.not(a.machineId, machines[0].machineId)
  assert.ok(traces(second.id).length > 10, 'the search for traces finds them while they are there')
  await a.freeze()
  await second.close()
  await second.close()
  assert.equal(traces(second.id), [])
  await rejects(() => second.create('m3'), /closed/)
  assert.is(await machines[0].waitRunning(RUNNING_TIMEOUT_MS), 'running')
})

test('a reopened lab reuses the disks and machine IDs', async () => {
  const directory = tempDir()
  const first = await openLab({ dataDir: directory, log })
  const machine = await first.create('m1')
  await machine.waitRunning(RUNNING_TIMEOUT_MS)
  await inside(machine, 'echo kept >/var/lib/kept; echo mine >/etc/mine; systemctl mask hog.service')
  await first.close()
  const second = await openLab({ dataDir: directory, log })
  const again = await second.create('m1')
  await again.waitRunning(RUNNING_TIMEOUT_MS)
  assert.is(again.machineId, machine.machineId)
  assert.is(await inside(again, 'cat /var/lib/kept /etc/mine'), 'kept\nmine')
  await second.close({ removeData: true })
  assert.not.ok(existsSync(join(directory, 'machines')))
})

test('machines die when their supervisor is killed, and removeResidue removes the rest', async () => {
  const directory = tempDir()
  const victim = await buildTestProgram(join(import.meta.dirname, 'machines-supervisor.ts'))
  const supervisor = await startProcess([process.execPath, victim, directory])
  const [, list = ''] = await supervisor.waitForLine(/^up (.*)$/, { timeoutMs: 30_000 })
  const pids = list.split(' ').map(Number)
  assert.ok(pids.every(isAlive))
  await rejects(() => removeLeftovers(directory), /in use/)
  await supervisor.crash()
  await until(() => !pids.some(isAlive), { what: 'its machines are dead' })
  const found = await removeLeftovers(directory, { removeData: true })
  assert.ok(
    found.some((line) => line.startsWith('network namespace ')) && found.some((line) => line.startsWith('cgroup ')),
  )
  const id = /fl([0-9a-f]{6})/.exec(found[0] ?? '')?.[1] ?? ''
  assert.is(id.length, 6)
  assert.equal(traces(id), [])
  assert.equal(await removeLeftovers(directory), [])
})

async function rejects(call: () => Promise<unknown>, expected: RegExp): Promise<void> {
  let message = 'it resolved'
  try {
    await call()
  } catch (error) {
    message = (error as Error).message
  }
  assert.match(message, expected)
}

function nextEnding(machine: Machine): { readonly promise: Promise<string>; stop(): void } {
  let stop = (): void => {}
  const promise = new Promise<string>((resolve) => {
    stop = machine.onExit(resolve)
  })
  return { promise, stop }
}

/** Connects from the host and returns the machine's response. */
async function receivedHere(address: string): Promise<string> {
  const socket = connect({ host: address, port: PORT, timeout: 2_000 })
  let text = ''
  for await (const chunk of socket) text += String(chunk)
  return text
}

test.run()
