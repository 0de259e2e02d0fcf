// extended, deadline: 600 s
/** Workloads without limits on a machine with 1 GiB and 2,000 tasks. test/faults/small-hosts has the whole site. */
import * as assert from 'uvu/assert'
import type { FleetReport } from '../../lib/domain/diagnosis/report.ts'
import { type LabFleet, startLabFleet } from '../support/lab/lab-fleet.ts'
import { importBusyboxScript } from '../support/pods/import-busybox.ts'
import { flotilla } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { until } from '../support/until.ts'

const test = suiteOf('confinement of workloads', { needs: ['lab', 'nftables', 'docker', 'kubectl 1.34'] })

const IMAGE = 'bars/bb:1'
const SLOW = { timeoutMs: 60_000 }
const LIMIT_MACHINE = `cd /sys/fs/cgroup
if [ -e cgroup.controllers ]; then echo 1G >memory.max && echo 2000 >pids.max
else echo 1G >memory/memory.limit_in_bytes && echo 2000 >pids/pids.max; fi`
/** `tail` holds its input until a line ends. */
const SLOW_LEAK = 'for i in $(seq 150); do head -c 10000000 /dev/zero; sleep 0.2; done | tail'
const FAST_LEAK = 'head -c 1500000000 /dev/zero | tail'
const FORK_LEAK = 'for i in $(seq 2500); do (sleep 999 &) || sleep 1; done; sleep 999'

let fleet: LabFleet
test.before(async () => {
  fleet = await startLabFleet(1)
  await fleet.on('m1', LIMIT_MACHINE)
  await fleet.on('m1', importBusyboxScript(IMAGE))
  await createPod('bystander', 'sleep 9999')
  await fleet.kubectl('wait', 'pod/bystander', '--for=condition=Ready', '--timeout=60s')
})
test.after(async () => fleet?.[Symbol.asyncDispose]())

const create = (object: object) => fleet.kubectl.given(JSON.stringify(object), 'create', '-f', '-')
const read = (object: string, path: string) => fleet.kubectl('get', object, '-o', `jsonpath=${path}`)
const run = async (...args: string[]) => (await flotilla(args, fleet.product)).stdout

function createPod(name: string, script: string) {
  const containers = [{ name: 'main', image: IMAGE, command: ['sh', '-c', script] }]
  const spec = { terminationGracePeriodSeconds: 0, containers }
  return create({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec })
}

function createUnit(name: string, script: string, settings = '') {
  const content = `[Service]\n${settings}\nExecStart=/bin/sh -c '${script.replaceAll('$', '$$$$')}'\n`
  return create({ apiVersion: 'flotilla.dev/v1', kind: 'Unit', metadata: { name }, spec: { content } })
}

async function findProblem(name: string, reason: string) {
  const { problems }: FleetReport = JSON.parse(await run('status', '-o', 'json'))
  return problems.find(({ object, cause }) => object.name === name && cause.reason === reason)?.cause.message
}

const untilNamed = (name: string, reason: string) =>
  until(() => findProblem(name, reason), { what: `${reason} of ${name}`, ...SLOW })

async function assertTimelineExplains(name: string, resource: string) {
  const readEntries = async () =>
    (await run('status', '--since', '1h')).split('\n').filter((line) => line.includes(name))
  const cause = new RegExp(`using up a machine's ${resource}|ran out of ${resource}`)
  await until(async () => cause.test(`${await readEntries()}`), { what: `the entry of ${name}`, ...SLOW })
  assert.not.match(`${await readEntries()}`, 'crashed')
}

async function assertBystanderRuns() {
  assert.is(await read('pod/bystander', '{.status.phase} {.status.containerStatuses[0].restartCount}'), 'Running 0')
  assert.match(await fleet.kubectl('exec', 'bystander', '--', 'echo', 'alive'), 'alive')
}

test('pods and Units share a slice, unless a Unit names its own', async () => {
  await createUnit('plain.service', 'sleep 999')
  await createUnit('own.service', 'sleep 999', 'Slice=own.slice')
  await fleet.activeOn('plain.service')
  await fleet.activeOn('own.service')
  const groups = await fleet.on('m1', 'systemctl show -P ControlGroup plain.service own.service')
  assert.match(groups, /^\/flotilla.slice\/flotilla-units.slice\/plain.service\s+\/own.slice\/own.service/)
  const ofPod = 'cat /proc/$(docker inspect -f {{.State.Pid}} $(docker ps -qf label=flotilla.dev/container))/cgroup'
  assert.match(await fleet.on('m1', ofPod), /(memory|^0:):\/flotilla.slice\//m)
  await fleet.clear()
})

for (const [speed, script] of Object.entries({ slow: SLOW_LEAK, fast: FAST_LEAK })) {
  test(`a Unit with a ${speed} leak is named, restarts after a backoff, and the advised limit ends the problem`, async () => {
    const name = `${speed}.service`
    // On cgroup v1, a kill by the kernel leaves no trace if the leak fits between two checks of a busy agent.
    await createUnit(name, script, speed === 'fast' ? 'Restart=always' : '')
    const message = await untilNamed(name, 'MemoryExhausted')
    assert.match(message, /used \d{3}Mi of memory on m1, and was killed/)
    const hasBackedOff = async () => (await read(`unit/${name}`, '{.status.conditions}')).includes('after 20 s')
    await until(hasBackedOff, { what: 'a second kill', ...SLOW })
    await assertTimelineExplains(name, 'memory')
    const [, advice = ''] = /run: flotilla (.*)$/.exec(message) ?? []
    assert.match(await run(...advice.split(' ')), 'configured')
    await until(async () => !(await findProblem(name, 'MemoryExhausted')), { what: 'its end', ...SLOW })
    await assertBystanderRuns()
    await fleet.clear()
  })

  test(`a container with a ${speed} leak counts as the Unit that runs it`, async () => {
    const name = `docker-${speed}.service`
    await fleet.on('m1', `cat >/run/leak.sh <<'END'\n${script}\nEND`)
    await createUnit(
      name,
      `docker run --rm --name ${speed} -v /run/leak.sh:/leak.sh ${IMAGE} sh /leak.sh`,
      'Restart=always',
    )
    const message = await untilNamed(name, 'MemoryExhausted')
    assert.match(message, new RegExp(`its container ${speed} used \\d{3}Mi of memory on m1, and was killed`))
    assert.match(message, 'add "--memory 512m" to its "docker run"')
    const hasBackedOff = async () => (await read(`unit/${name}`, '{.status.conditions}')).includes('it restarts after')
    await until(hasBackedOff, { what: 'the backoff', ...SLOW })
    await assertTimelineExplains(name, 'memory')
    await assertBystanderRuns()
    await fleet.clear()
  })

  test(`a pod with a ${speed} leak is named, and restarts in place`, async () => {
    await createPod(speed, script)
    assert.match(await untilNamed(speed, 'MemoryExhausted'), /its container main used \d{3}Mi of memory/)
    const hasRestarted = async () => Number(await read(`pod/${speed}`, '{.status.containerStatuses[0].restartCount}'))
    await until(hasRestarted, { what: 'the restart', ...SLOW })
    await assertTimelineExplains(`pod/default/${speed}`, 'memory')
    await assertBystanderRuns()
    await fleet.kubectl('delete', 'pod', speed)
  })
}

test('a pod that fills a volume in memory loses it, even if its limit keeps restarting its container', async () => {
  const script = 'while :; do head -c 20000000 /dev/zero >$(mktemp /cache/XXXXXX) || exit; sleep 0.2; done'
  const volumeMounts = [{ name: 'cache', mountPath: '/cache' }]
  const resources = { limits: { memory: '400Mi' } }
  const containers = [{ name: 'main', image: IMAGE, command: ['sh', '-c', script], volumeMounts, resources }]
  const volumes = [{ name: 'cache', emptyDir: { medium: 'Memory' } }]
  const spec = { terminationGracePeriodSeconds: 0, containers, volumes }
  await create({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'cache' }, spec })
  const isHeld = async () => (await read('pod/cache', '{..waiting.reason}')) === 'MemoryExhausted'
  await until(isHeld, { what: 'the backoff', ...SLOW })
  const isFreed = async () => !(await fleet.on('m1', 'cat /proc/$(pidof dockerd)/mounts')).includes('_cache/_data')
  await until(isFreed, { what: 'the end of the volume', ...SLOW })
  const isAdvised = async () => (await run('status')).replace(/\s+/g, ' ').includes('its volume cache a sizeLimit')
  await until(isAdvised, { what: 'the advice', ...SLOW })
  await assertBystanderRuns()
  await fleet.kubectl('delete', 'pod', 'cache')
})

test('a pod that leaks processes reaches its limit, and others can still start theirs', async () => {
  await createPod('forks', FORK_LEAK)
  assert.match(await untilNamed('forks', 'TasksExhausted'), /used 1\d{3} tasks on m1/)
  await assertBystanderRuns()
  await fleet.kubectl('delete', 'pod', 'forks')
})

test('a Unit without a limit of tasks is killed before the machine has none', async () => {
  await createUnit('forks.service', FORK_LEAK, 'TasksMax=infinity')
  assert.match(await untilNamed('forks.service', 'TasksExhausted'), 'was killed')
  await assertTimelineExplains('forks.service', 'tasks')
  await assertBystanderRuns()
  await fleet.clear()
})

test.run()
