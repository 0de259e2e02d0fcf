/** Attributes the containers of a real Docker to the processes of the Units that run them. */
import { dirname, join } from 'node:path'
import * as assert from 'uvu/assert'
import { readTextOrEmpty } from '../../../lib/os/files.ts'
import { openCgroups } from '../../../node-agent/stats/cgroups.ts'
import { findUnitContainers, inheritOomScore, type UnitContainer } from '../../../node-agent/units/docker-run.ts'
import { BUSYBOX, type Dockerd, startDockerd } from '../../support/pods/dockerd.ts'
import { type RunningProcess, runProcess, startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the containers of Units', { needs: ['root', 'namespaces', 'docker'] })
const COMMAND = ['sh', '-c', 'hostname; exec sleep 999']
const cgroups = openCgroups()
const clients: RunningProcess[] = []
let dockerd: Dockerd

test.before(async () => {
  dockerd = await startDockerd()
})
test.after(async () => {
  for (const client of clients) await client.stop('SIGKILL')
  await dockerd?.[Symbol.asyncDispose]()
})

const docker = (...args: string[]) => ['docker', '-H', `unix://${dockerd.socket}`, ...args]
const find = ({ pid }: { readonly pid: number }): UnitContainer[] =>
  findUnitContainers([process.pid, pid], join(dirname(dockerd.socket), 'run/runtime-runc/moby'))

/** Resolves once the client has printed the container's host name, which is the beginning of its ID. */
async function startClient(argv: readonly string[]) {
  const client = await startProcess(argv)
  clients.push(client)
  await client.waitForLine(/^[0-9a-f]{12}$/)
  const id = client.lines.find((line) => /^[0-9a-f]{12}$/.test(line)) ?? ''
  const inspect = async () => (await dockerd.engine.docker.getContainer(id).inspect()).State.Pid
  return { pid: client.pid, mainPid: await until(inspect, { what: 'the container to run' }) }
}

const listProcesses = (client: { readonly pid: number }): number[] =>
  find(client).flatMap(({ group }) => cgroups.listProcesses(group))

test('each client gets its own container, with or without a name', async () => {
  await runProcess(docker('create', '--name', 'created', BUSYBOX, ...COMMAND))
  const started = []
  for (const args of [
    ['run', '--rm', BUSYBOX, ...COMMAND],
    ['run', '--name', 'web', BUSYBOX, ...COMMAND],
    ['container', 'run', '--name=db', '-e', 'PEER=web', BUSYBOX, ...COMMAND],
    ['run', '--rm', BUSYBOX, ...COMMAND],
    ['run', BUSYBOX, ...COMMAND, '--name', 'web'],
    ['start', '-a', 'created'],
  ])
    started.push(await startClient(docker(...args)))
  assert.equal(
    started.map(listProcesses),
    started.map(({ mainPid }) => [mainPid]),
  )
})

test('a sidekick does not get the container that it watches', async () => {
  const owner = await startClient(docker('run', '--name', 'watched', BUSYBOX, ...COMMAND))
  assert.is(find(owner)[0]?.container, 'watched')
  assert.equal(find(await startClient(docker('logs', '-f', 'watched'))), [])
  assert.equal(find(await startClient(docker('exec', 'watched', ...COMMAND, 'start', 'watched'))), [])
})

test('a container is found while Docker does not respond', async () => {
  const client = await startClient(docker('run', '--name', 'unattended', BUSYBOX, ...COMMAND))
  const dockerPid = Number(readTextOrEmpty(join(dirname(dockerd.socket), 'pid')))
  process.kill(dockerPid, 'SIGSTOP')
  try {
    assert.equal(listProcesses(client), [client.mainPid])
  } finally {
    process.kill(dockerPid, 'SIGCONT')
  }
})

test("a container inherits its client's OOM score, unless it has its own", async () => {
  for (const [options, expected] of [
    [[], '900\n'],
    [['--oom-score-adj', '300'], '300\n'],
  ] as const) {
    const client = await startClient(['choom', '-n', '900', '--', ...docker('run', ...options, BUSYBOX, ...COMMAND)])
    for (const container of find(client)) inheritOomScore(container, cgroups)
    assert.is(readTextOrEmpty(`/proc/${client.mainPid}/oom_score_adj`), expected)
  }
})

test.run()
