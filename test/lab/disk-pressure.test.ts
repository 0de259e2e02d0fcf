// extended, deadline: 800 s
/** Writers fill the small disk of a machine, beside a database that has more data than they do and writes a little. */

import { writeFileSync } from 'node:fs'
import { appendFile, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Machine, Pod, Unit } from '../../crds/index.ts'
import { findCondition } from '../../lib/controller/conditions.ts'
import type { FileEntry } from '../../lib/domain/agent-api/volume-files.ts'
import { runOrThrow } from '../../lib/os/command.ts'
import { createTenant, type TestUser } from '../support/auth/team.ts'
import { type BoundKubectl, bindKubectl } from '../support/clients/expect-kubectl.ts'
import { kubectls } from '../support/clients/kubectl.ts'
import { holdFault } from '../support/lab/lab-faults.ts'
import { importBusyboxScript } from '../support/pods/import-busybox.ts'
import { isReady } from '../support/pods/pod-machine.ts'
import { flotilla, type Product, startProduct } from '../support/processes/product.ts'
import { suiteOf } from '../support/requirements.ts'
import { scenario } from '../support/scenario.ts'
import { tempDir } from '../support/temp-dir.ts'
import { until } from '../support/until.ts'

const test = suiteOf('disk pressure', { needs: ['lab', 'nftables', 'docker', 'kubectl 1.34'] })
const step = scenario(test)

const IMAGE = 'bars/bb:1'
const SHOP = { namespace: 'shop' }
const TIMEOUT_MS = 60_000
/** The default threshold of the disk that holds Docker's images, as a share of its capacity. */
const THRESHOLD_SHARE = 0.15
/** The agent samples a disk that is short every 10 s. */
const SAMPLED_WITHIN_MS = 12_000
const STAY = 'trap "exit 0" TERM; sleep 9999 & wait'

let dataDir: string
let product: Product
let tenant: TestUser
let kubectl: BoundKubectl
let bystanders: string[]

test.before(async () => {
  const image = join(tempDir(), 'disk')
  dataDir = tempDir()
  await runOrThrow('truncate', ['-s', '2G', image])
  await runOrThrow('mkfs.ext4', ['-q', '-m', '0', '-N', '40000', image])
  await runOrThrow('mount', ['-o', 'loop', image, dataDir])
  product = await startProduct(['up', '--machines', '1'], { dataDir })
  tenant = await createTenant(product, SHOP.namespace)
  const [client] = (await kubectls()).slice(-1)
  assert.ok(client)
  kubectl = bindKubectl(client, () => tenant.kubeconfig)
})
test.after(async () => {
  await product?.stop()
  await until(() => runOrThrow('umount', [dataDir]).then(() => true), { what: 'the disk is unmounted' })
})

async function run(args: readonly string[], { kubeconfig }: Pick<TestUser, 'kubeconfig'> = product): Promise<string> {
  const { code, stdout, stderr } = await flotilla(args, { kubeconfig, timeoutMs: TIMEOUT_MS })
  assert.ok(code === 0 || args[0] === 'status' || args[0] === 'why', `${args.join(' ')}: ${stdout}${stderr}`)
  return stdout
}

function onMachine(script: string): Promise<string> {
  return run(['exec', 'm1', '--', 'sh', '-c', script])
}

function waitFor<T>(what: string, check: () => Promise<T>) {
  return until(check, { what, timeoutMs: TIMEOUT_MS })
}

/** Runs `write` again and again, but only in the writer's first run. */
function writeOnce(directory: string, write: string): string {
  return `cd ${directory}; if mkdir ran; then sleep 3; while true; do ${write}; sleep 0.2; done; fi; ${STAY}`
}

const UPLOAD = 'fallocate -l 20M $(mktemp blob.XXXXXX)'

async function deploy(name: string, script: string, hasClaim: boolean, image = IMAGE): Promise<void> {
  const storage = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } }
  const claim = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name }, spec: storage }
  const volumes = [{ name: 'data', ...(hasClaim ? { persistentVolumeClaim: { claimName: name } } : { emptyDir: {} }) }]
  const volumeMounts = [{ name: 'data', mountPath: '/data' }]
  const containers = [{ name: 'c', image, command: ['sh', '-c', script], volumeMounts }]
  const template = { metadata: { labels: { app: name } }, spec: { containers, volumes } }
  const spec = { selector: { matchLabels: { app: name } }, template }
  const deployment = { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name }, spec }
  const items = hasClaim ? [claim, deployment] : [deployment]
  await kubectl.given(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }), 'apply', '-f', '-')
}

function waitForPod(app: string, condition: (pod: Pod) => unknown): Promise<Pod> {
  return waitFor(`a pod of ${app}: ${condition}`, async () => {
    const { items } = await product.admin.list(Pod, { ...SHOP, labelSelector: `app=${app}` })
    const found = items.find((pod) => !pod.metadata.deletionTimestamp && condition(pod))
    if (found === undefined) throw new Error(JSON.stringify(items.map(({ status }) => status)))
    return found
  })
}

function findHold({ status }: Pod): string | undefined {
  const waiting = status?.containerStatuses?.[0]?.state?.waiting
  return waiting?.reason === 'DiskExhausted' ? waiting.message : undefined
}

async function listBystanders(): Promise<string[]> {
  const { items } = await product.admin.list(Pod, { ...SHOP, labelSelector: 'app in (db,web)' })
  return items.map((pod) => `${pod.status?.containerStatuses?.[0]?.containerID} ${isReady(pod)}`)
}

function waitForPressure(status: 'True' | 'False'): Promise<unknown> {
  return waitFor(`DiskPressure is ${status}`, async () => {
    const machine = await product.admin.get(Machine, 'm1')
    return findCondition(machine.status?.conditions, 'DiskPressure')?.status === status
  })
}

/** Resolves with the message of the hold, after the Unit has been stopped, named, cleaned up and started again. */
async function fillWithUnit(name: string, setting: string, script: string, cleanUp: string): Promise<string> {
  await onMachine(`cat >/var/${name}.sh <<'END'\n${script}\nEND`)
  const content = `[Service]\n${setting}\nRestart=always\nExecStart=/bin/sh /var/${name}.sh\n`
  await product.admin.create(Unit, { metadata: { name: `${name}.service` }, spec: { content } } as Unit)
  const readActive = async () =>
    findCondition((await product.admin.get(Unit, `${name}.service`)).status?.conditions, 'Active')
  const message = await waitFor(`${name} is stopped`, async () => {
    const active = await readActive()
    return active?.message.includes('filling the disk') ? active.message : undefined
  })
  await waitFor(`${name} has exited`, async () => (await onMachine(`systemctl show -P MainPID ${name}`)).trim() === '0')
  await waitFor(`status names ${name}`, async () => new RegExp(`${name}.service: it used`).test(await run(['status'])))
  await onMachine(cleanUp)
  await waitFor(`${name} runs again`, async () => (await readActive())?.status === 'True')
  await assertTimelineExplains(`${name}.service`)
  return message
}

/** The arguments of the two commands in the message of the stopped writer. */
async function readAdvice(): Promise<{ list: string[]; remove: (path: string) => string[] }> {
  const hold = findHold(await waitForPod('uploads', findHold)) ?? ''
  const [, list = '', remove = ''] = /"flotilla (volume files .*?)" and "flotilla (.*?) FILE"/.exec(hold) ?? []
  return { list: list.split(' '), remove: (path) => [...remove.split(' '), path] }
}

async function restartWriter(): Promise<void> {
  await run(['volume', 'delete-files', 'pvc/uploads', '-n', 'shop', 'ran'], tenant)
  await kubectl('delete', 'pod', '-l', 'app=uploads')
  await waitForPod('uploads', findHold)
}

/** Takes every free block. */
async function fillDisk(file: string): Promise<void> {
  const { bavail, bsize } = await statfs(dataDir)
  await runOrThrow('fallocate', ['-l', String(bavail * bsize - 8 * 2 ** 20), file])
  const block = Buffer.alloc(bsize)
  for (;;) {
    const error = await appendFile(file, block).catch((failure: NodeJS.ErrnoException) => failure)
    if (error) return assert.is(error.code, 'ENOSPC')
  }
}

async function assertTimelineExplains(name: string): Promise<void> {
  const readEntries = async (): Promise<string[]> => {
    const lines = (await run(['status', '--since', '1h'])).split('\n')
    return lines.filter((line) => line.includes(name))
  }
  await waitFor(`the timeline names ${name}`, async () =>
    /filling a disk|using up a machine/.test(`${await readEntries()}`),
  )
  assert.not.match((await readEntries()).join('\n'), 'crashed')
}

test('on a machine without pods, a Unit that fills its logs or the inodes is stopped until there is room', async () => {
  const logs = writeOnce('/var/log/chatty', UPLOAD)
  assert.match(
    await fillWithUnit('chatty', 'LogsDirectory=chatty', logs, 'rm /var/log/chatty/blob*'),
    '/var/log/chatty',
  )
  const files = writeOnce('/var/lib/spool', 'seq 400 | (cd $(mktemp -d blob.XXXXXX); xargs touch)')
  assert.match(await fillWithUnit('spool', 'StateDirectory=spool', files, 'rm -r /var/lib/spool/blob*'), /inodes/)
})

test('a Unit that fills a file outside its directories is stopped', async () => {
  const grow = 'exec 3>>blob; size=$((size + 20)); fallocate -l "$size"M blob'
  const script = `mkdir -p /var/stray; ${writeOnce('/var/stray', grow)}`
  assert.match(await fillWithUnit('stray', '', script, 'rm /var/stray/blob'), 'through /var/stray/blob')
})

step('a pod that fills its claim is stopped in place and named, and the others keep running', async () => {
  await onMachine(importBusyboxScript(IMAGE))
  await waitForPressure('False')
  const database = 'trap "exit 0" TERM; fallocate -l 900M /data/base; while true; do date >>/data/wal; sleep 0.1; done'
  await deploy('db', database, true)
  await deploy('web', `fallocate -l 5M /data/cache; ${STAY}`, false)
  for (const app of ['db', 'web']) await waitForPod(app, isReady)
  bystanders = await listBystanders()
  await deploy('uploads', writeOnce('/data', UPLOAD), true)
  assert.match(findHold(await waitForPod('uploads', findHold)) ?? '', /the claim uploads.*never a database's/)
  await waitForPressure('True')
  for (const user of [product, tenant])
    await waitFor('status names the writer', async () =>
      /uploads.*of disk on m1.*never a database's/s.test(await run(['status'], user)),
    )
  await waitFor('why names the claim', async () =>
    /volume delete-files pvc\/uploads/.test(await run(['why', 'deployment/shop/uploads'], tenant)),
  )
  assert.equal(await listBystanders(), bystanders)
})

step("under pressure, the database's replacement starts on its data, and the writer's does not", async () => {
  await kubectl('delete', 'pod', '-l', 'app in (db,uploads)')
  await waitForPod('db', isReady)
  await waitForPod('uploads', findHold)
  bystanders = await listBystanders()
})

const inDatabase = (script: string) => kubectl('exec', 'deployment/db', '--', 'sh', '-c', script)

/**
 * The burst starts just below the threshold, and ends just above half of it. `prepare` gets the number of bytes that
 * must be used to reach that start, which is negative on a disk that is already fuller.
 */
async function expectToleratedBurst(prepare: (surplusBytes: number) => Promise<unknown>): Promise<void> {
  const { blocks, bavail, bsize } = await statfs(dataDir)
  const threshold = THRESHOLD_SHARE * blocks * bsize
  await prepare(Math.round(bavail * bsize - 0.95 * threshold))
  await holdFault(SAMPLED_WITHIN_MS)
  await inDatabase(`fallocate -l ${Math.round(0.4 * threshold)} /data/burst`)
  await holdFault(SAMPLED_WITHIN_MS)
  assert.equal(await listBystanders(), bystanders)
  await inDatabase('rm /data/burst')
}

step('on a disk that was already short, the database may write a burst of its log', async () => {
  await expectToleratedBurst((surplusBytes) => {
    const freedBytes = Math.max(0, -surplusBytes)
    return inDatabase(`truncate -s $(($(stat -c %s /data/base) - ${freedBytes})) /data/base`)
  })
})

step('the tenant frees space with the commands in the message, and the writer starts again', async () => {
  const { list, remove } = await readAdvice()
  assert.match(await run(list, tenant), /^20 MiB +1 +\S+ +blob\./m)
  assert.match(await run(remove('blob*'), tenant), /deleted blob\* \(\d+ files/)
  await waitForPod('uploads', isReady)
  assert.is((await kubectl('exec', 'deployment/uploads', '--', 'ls', '/data')).trim(), 'ran')
  await waitFor('status no longer names the writer', async () => !/of disk on m1/.test(await run(['status'])))
  await assertTimelineExplains('uploads')
  assert.equal(await listBystanders(), bystanders)
})

step('the commands also work on a disk without a free block', async () => {
  await restartWriter()
  const { list, remove } = await readAdvice()
  const filler = join(dataDir, 'filler')
  try {
    await fillDisk(filler)
    const entries: FileEntry[] = JSON.parse(await run([...list, '-o', 'json'], tenant))
    // The writer can be stopped after it has created a file, and before it has filled it.
    const nonEmpty = entries.filter(({ bytes }) => bytes > 0)
    assert.match(nonEmpty[0]?.path ?? '', /^blob\./)
    assert.is(nonEmpty.at(-1)?.path, 'ran')
    assert.is((await statfs(dataDir)).bavail, 0)
    await run(remove('blob*'), tenant)
    assert.not.match(await run(list, tenant), 'blob')
  } finally {
    await rm(filler)
  }
  await waitForPod('uploads', isReady)
  assert.equal(await listBystanders(), bystanders)
})

step('the tenant gives up the data of a stopped writer', async () => {
  await restartWriter()
  await kubectl('delete', 'deployment/uploads', 'pvc/uploads')
  await waitForPressure('False')
  assert.equal(await listBystanders(), bystanders)
})

for (const [place, directory] of Object.entries({ 'writable layer': '/tmp', emptyDir: '/data' }))
  step(`a pod that fills its ${place} loses it, and restarts on the same machine after a backoff`, async () => {
    await deploy('scratch', writeOnce(directory, UPLOAD), false)
    const stopped = await waitForPod('scratch', (pod) => findHold(pod)?.includes('restarts after 10 s'))
    await waitFor('status names the writer', async () => /scratch.*ephemeral-storage/s.test(await run(['status'])))
    // It writes again only if its files are gone.
    const again = await waitForPod('scratch', (pod) => findHold(pod)?.includes('restarts after 20 s'))
    assert.is(again.metadata.uid, stopped.metadata.uid)
    const [, advice = ''] = /flotilla (set limits \S+ --ephemeral-storage \w+)/.exec(await run(['status'])) ?? []
    assert.match(await run(advice.split(' '), tenant), 'scratch configured')
    await assertTimelineExplains('scratch')
    await kubectl('delete', 'deployment/scratch', '--cascade=foreground')
    await waitForPressure('False')
    assert.equal(await listBystanders(), bystanders)
  })

step(
  "a pod that fills its image's VOLUME after a restart is stopped, until the advised command frees space",
  async () => {
    await onMachine(`docker commit --change 'VOLUME /store' $(docker create ${IMAGE} true) bars/store:1`)
    await deploy('store', `mkdir /store/first && exit 1; ${writeOnce('/store', UPLOAD)}`, false, 'bars/store:1')
    const hold = findHold(await waitForPod('store', findHold)) ?? ''
    const [, directory] = /rm -r (\S+flotilla-files\S+)\/FILE/.exec(hold) ?? []
    assert.ok(directory, hold)
    await onMachine(`rm ${directory}/blob*`)
    await waitForPod('store', isReady)
    await kubectl('delete', 'deployment/store', '--cascade=foreground')
    await waitForPressure('False')
    assert.equal(await listBystanders(), bystanders)
  },
)

step('a pod that fills a deleted file is restarted and named', async () => {
  const grow = 'size=$((size + 20)); fallocate -l "$size"M /proc/self/fd/3'
  await deploy('sorter', `exec 3>/tmp/scratch; rm /tmp/scratch; ${writeOnce('/tmp', grow)}`, false)
  await waitForPod('sorter', (pod) => findHold(pod)?.includes('restarts after 10 s'))
  await waitFor('status names the writer', async () => /sorter.*of disk on m1/s.test(await run(['status'])))
  await kubectl('delete', 'deployment/sorter', '--cascade=foreground')
  await waitForPressure('False')
  assert.equal(await listBystanders(), bystanders)
})

step('a Compose service that fills its writable layer restarts without it', async () => {
  const file = join(tempDir(), 'compose.yaml')
  const command = ['sh', '-c', writeOnce('/tmp', UPLOAD).replaceAll('$', () => '$$')]
  writeFileSync(
    file,
    JSON.stringify({ name: 'blog', services: { cache: { image: IMAGE, command, restart: 'always' } } }),
  )
  await run(['compose', '-f', file, 'up', '-d'])
  await waitFor('the second stop', async () => {
    const { items } = await product.admin.list(Pod, { namespace: 'blog' })
    return items.length === 1 && items.some((pod) => findHold(pod)?.includes('restarts after 20 s'))
  })
  await run(['compose', '-f', file, 'down'])
  await waitForPressure('False')
  assert.equal(await listBystanders(), bystanders)
})

step('when a file of the host fills the disk, nothing is stopped', async () => {
  await onMachine('fallocate -l $(($(df --output=avail -m /var | tail -1) - 100))M /var/download')
  await waitForPressure('True')
  await onMachine('sleep 25; rm /var/download')
  assert.equal(await listBystanders(), bystanders)
})

step('the database may write a burst right after a file of the host has made the disk short', async () => {
  await waitForPressure('False')
  await expectToleratedBurst((surplusBytes) => onMachine(`fallocate -l ${surplusBytes} /var/download`))
  await onMachine('rm /var/download')
})

test.run()
