/** What the agent derives from /proc, cgroups and Docker's setup. Directories stand in for the kernel's file systems. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { OOM_GROUP_LABEL } from '../../../../crds/keys/containers.ts'
import { imageDirectory } from '../../../../node-agent/pods/docker-directories.ts'
import { enforceOomGroup, hasOomKill } from '../../../../node-agent/pods/oom.ts'
import { createRuntimeDefaults, openFileLimit } from '../../../../node-agent/pods/sandbox/runtime-defaults.ts'
import { tempDir } from '../../../support/temp-dir.ts'

const test = suite('pods: host setup')
const ID = 'c0ffee'
const SCOPE = `/system.slice/docker-${ID}.scope`

function tree(files: Record<string, string>) {
  const root = tempDir()
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text)
  }
  return root
}

/** Returns `memory.oom.group`, and the signal that ended the process: SIGTERM if the agent left it running. */
async function enforce({ oomKills = 0, cgroup = SCOPE, label = OOM_GROUP_LABEL }) {
  const child = spawn('sleep', ['60'])
  const root = tree({
    [`proc/${child.pid}/cgroup`]: `0::${cgroup}\n`,
    [`sys/fs/cgroup${SCOPE}/memory.oom.group`]: '0\n',
    [`sys/fs/cgroup${SCOPE}/memory.events.local`]: `oom ${oomKills}\noom_kill ${oomKills}\n`,
  })
  enforceOomGroup({ id: ID, pid: child.pid ?? 0, labels: { [label]: 'true' } }, root)
  child.kill('SIGTERM')
  const [, signal] = await once(child, 'exit')
  return `${readFileSync(join(root, `sys/fs/cgroup${SCOPE}/memory.oom.group`), 'utf8').trim()} ${signal}`
}

test('memory.oom.group is set, and an OOM kill before that terminates the whole container', async () => {
  assert.is(await enforce({}), '1 SIGTERM')
  assert.is(await enforce({ cgroup: `${SCOPE}/init.scope` }), '1 SIGTERM')
  assert.is(await enforce({ oomKills: 1 }), '1 SIGKILL')
})

test("an older agent's container, and another process with the same PID, are left alone", async () => {
  assert.is(await enforce({ oomKills: 1, label: 'other' }), '0 SIGTERM')
  assert.is(await enforce({ oomKills: 1, cgroup: '/system.slice/ssh.service' }), '0 SIGTERM')
})

test('the cgroup of an OOM-killed process is read from the kernel log', () => {
  const killed = (cgroup: string) =>
    `6,1,2,-;oom-kill:constraint=CONSTRAINT_MEMCG,cpuset=${ID},task_memcg=${cgroup},task=tail`
  const records = [
    killed(SCOPE),
    killed(`/docker/${ID}`),
    `6,1,2,-;Tasks in ${SCOPE} are going to be killed due to memory.oom.group set`,
    killed(`${SCOPE}/nested`),
    killed('/docker/other'),
  ]
  assert.equal(
    records.map((record) => hasOomKill([record], ID)),
    [true, true, true, false, false],
  )
})

test('an OOM kill is found although another message has split its line', () => {
  const split = (cgroup: string) => [
    `6,1,2,-;oom-kill:constraint=CONSTRAINT_MEMCG,oom_memcg=${SCOPE},task_memcg=\n`,
    '6,2,3,-;veth0: entered promiscuous mode\n',
    `4,3,4,c;${cgroup},task=tail\n`,
  ]
  assert.ok(hasOomKill(split(SCOPE), ID))
  assert.not.ok(hasOomKill(split('/docker/other'), ID))
})

test('the open-file limit is 1048576, or the most that the runtime can grant', () => {
  assert.is(openFileLimit(true, tree({ 'sys/fs/nr_open': '1073741816\n' })), 1_048_576)
  assert.is(openFileLimit(true, tree({ 'sys/fs/nr_open': '65536\n' })), 65_536)
  const limits = 'Max open files            1024                 524288               files\n'
  assert.is(openFileLimit(false, tree({ '7/comm': 'containerd\n', '7/limits': limits })), 524_288)
  assert.is(openFileLimit(false, tree({ '7/comm': 'sshd\n', '7/limits': limits })), undefined)
})

test("Docker's default-ulimits take precedence, and a failed detection is retried", async () => {
  let calls = 0
  const inspect = async () => {
    if (calls++ === 0) throw new Error('gone')
    return { HostConfig: { Ulimits: [{ Name: 'nofile', Soft: 64, Hard: 64 }] } }
  }
  const defaults = createRuntimeDefaults({ inspect, usesSystemdCgroupV2: async () => false } as never)
  assert.is(await defaults('s').catch((error) => error.message), 'gone')
  assert.equal(await defaults('s'), { openFiles: undefined, hasOomPolicy: false })
})

test("the containerd image store keeps images in containerd's root", async () => {
  const [DockerRootDir, system] = [tree({ 'containerd/daemon/db': '' }), tempDir()]
  const DriverStatus = [['driver-type', 'io.containerd.snapshotter.v1']]
  const find = (info: object) => imageDirectory({ DockerRootDir, DriverStatus, ...info }, async () => system)
  assert.is(await find({ DriverStatus: [['Backing Filesystem', 'extfs']] }), DockerRootDir)
  assert.is(await find({ Containerd: { Address: '/run/containerd/containerd.sock' } }), system)
  assert.is(await find({ DockerRootDir: tempDir() }), system)
  const managed = { Containerd: { Address: '/var/run/docker/containerd/containerd.sock' } }
  assert.is(await find(managed), join(DockerRootDir, 'containerd/daemon'))
})

test.run()
