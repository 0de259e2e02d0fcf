// deadline: 120 s
/** Missing, blank and rolled-back disks, with real ext4 images and the agent's volume code, but no containers. */

import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { DIRECTORY_MACHINE, DIRECTORY_PROVISIONER, DIRECTORY_STATE } from '../../../crds/keys/volumes.ts'
import { PersistentVolume, type Pod } from '../../../crds/kubernetes/index.ts'
import { type CopyReport, DataCopy } from '../../../crds/machine/data-copy.ts'
import { findDiskProblem, recordDisk } from '../../../node-agent/data-copies/disks.ts'
import { createDataCopies } from '../../../node-agent/data-copies/index.ts'
import { watchClaimedVolumes } from '../../../node-agent/pods/volumes/claimed.ts'
import { findHostPathProblem, listUsedPaths, recordHostPath } from '../../../node-agent/pods/volumes/host-path-disks.ts'
import { startTestServer } from '../../support/api/api-server.ts'
import { connectAsMachine } from '../../support/api/machine-client.ts'
import { log } from '../../support/log.ts'
import { suiteOf } from '../../support/requirements.ts'
import { mountsBelow, tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('disks of volumes', { needs: ['root', 'loop devices', 'attr'] })
const IN_DEFAULT = { namespace: 'default' }
const VOLUME = 'volume'

function createImage(): string {
  const image = join(tempDir(), 'disk')
  execFileSync('mkfs.ext4', ['-q', '-I', '256', image, '4M'])
  return image
}

/** A mount point that has at most one disk. */
function openBay(path: string) {
  mkdirSync(path, { recursive: true })
  const eject = (): void => {
    if (mountsBelow(path).length === 0) return
    execFileSync('sync', ['--file-system', path])
    execFileSync('umount', ['--lazy', path])
  }
  const insert = (image: string): void => {
    eject()
    execFileSync('mount', ['-o', 'loop', image, path])
  }
  const snapshot = (image: string): string => {
    const copy = join(tempDir(), 'snapshot')
    execFileSync('sync', ['--file-system', path])
    copyFileSync(image, copy)
    return copy
  }
  return { path, insert, eject, snapshot, [Symbol.asyncDispose]: async () => eject() }
}

/** Runs the reports on one current copy. The volume is a provisioned one unless `localPath` is given. */
async function startReports(dataDir: string, localPath?: string, type = 'local') {
  const server = await startTestServer()
  const { admin } = server
  const matchFields = [{ key: 'metadata.name', operator: 'In', values: ['m1'] }]
  const userSource = type === 'local' ? { local: { path: localPath } } : { hostPath: { path: localPath, type } }
  const source = localPath ? userSource : { csi: { driver: DIRECTORY_PROVISIONER, volumeHandle: VOLUME } }
  const annotations = localPath ? {} : { [DIRECTORY_MACHINE]: 'm1', [DIRECTORY_STATE]: 'Created' }
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchFields }] } }
  const spec = { ...source, nodeAffinity, capacity: { storage: '1Mi' }, accessModes: ['ReadWriteOnce'] }
  await admin.create(PersistentVolume, { metadata: { name: VOLUME, annotations }, spec } as unknown as PersistentVolume)
  const owner = { kind: 'PersistentVolumeClaim', name: 'data', ...IN_DEFAULT } as const
  const record = { metadata: { name: VOLUME }, spec: { owner, machineName: 'm1', volumeName: VOLUME } }
  await admin.create(DataCopy, record, IN_DEFAULT)
  const setStatus = (status: object): Promise<unknown> =>
    admin.patch(DataCopy, VOLUME, { ...IN_DEFAULT, subresource: 'status', type: 'merge', body: { status } })
  await setStatus({ role: 'Current', generation: 1 })

  const { client } = await connectAsMachine(server, 'm1')
  const stopping = new AbortController()
  const options = { client, machineName: 'm1', dataDir, log, signal: stopping.signal }
  const copies = createDataCopies(options)
  const running = copies.start(stopping.signal)
  watchClaimedVolumes({ ...options, copies, events: { record: () => {} }, onChange: () => {} })
  let checks = 0
  const check = async (): Promise<CopyReport> => {
    const checkID = String(++checks)
    await setStatus({ checkID })
    const findAnswer = async (): Promise<CopyReport | undefined> => {
      const report = (await admin.get(DataCopy, VOLUME, IN_DEFAULT)).status?.report
      return report?.checkID === checkID && report.sequence !== undefined ? report : undefined
    }
    return until(findAnswer, { what: 'the report', timeoutMs: 20_000 })
  }
  /** Also outlasts the advance that follows the return of a disk, so that no write is under way afterward. */
  const advance = async (): Promise<void> => {
    const isCached = (): boolean => copies.informer.list()[0]?.status?.report?.checkID === String(checks)
    await until(isCached, { what: 'the agent has received its last report' })
    await copies.advance(['pvc/default/data'])
    await copies.advance(['pvc/default/data'])
  }
  return {
    check,
    setStatus,
    advance,
    [Symbol.asyncDispose]: async () => {
      stopping.abort()
      await running
      await client.close()
      await server[Symbol.asyncDispose]()
    },
  }
}

test('an absent or blank disk is missing by any path, until it is retired', async () => {
  const host = { dataDir: tempDir() }
  await using bay = openBay(join(tempDir(), 'data-disk(1)'))
  const [original, blank] = [createImage(), createImage()]
  const link = join(tempDir(), 'link')
  symlinkSync(join(bay.path, 'db'), link)
  bay.insert(original)
  mkdirSync(join(bay.path, 'db'))
  await recordDisk(link, host)

  bay.eject()
  for (const path of [link, bay.path, join(bay.path, 'new/directory')])
    assert.match((await findDiskProblem(path, host)) ?? '', `the disk at ${bay.path} is not mounted`)
  bay.insert(original)
  assert.is(await findDiskProblem(link, host), undefined)
  bay.insert(blank)
  const problem = (await findDiskProblem(link, host)) ?? ''
  assert.match(problem, 'a different disk')
  rmSync(problem.split(': rm ')[1] ?? '')
  assert.is(await findDiskProblem(link, host), undefined)
})

test('a disk that is unmounted while it is being recorded is accepted when it returns', async () => {
  const host = { dataDir: tempDir() }
  await using bay = openBay(tempDir())
  const [image, path] = [createImage(), join(bay.path, 'db')]
  bay.insert(image)
  mkdirSync(path)
  await recordDisk(path, host)
  // Each round lets the recording proceed by about one more file operation.
  for (let operations = 0; operations < 20; operations++) {
    const recording = recordDisk(path, host)
    for (let done = 0; done < operations; done++) await stat('/')
    bay.eject()
    await recording
    bay.insert(image)
    assert.is(await findDiskProblem(path, host), undefined)
  }
})

test('fstab protects the first use, except on volatile paths', async () => {
  const [dataDir, mountPoint] = [tempDir(), tempDir()]
  const host = { dataDir, fstabPath: join(dataDir, 'fstab') }
  const lines = [
    `LABEL=a ${mountPoint}/a\\040b/ ext4 nofail`,
    `#LABEL=c ${mountPoint}/c ext4`,
    'none /run/absent tmpfs',
  ]
  writeFileSync(host.fstabPath, lines.join('\n'))
  assert.match((await findDiskProblem(join(mountPoint, 'a b/db'), host)) ?? '', `remove it from ${host.fstabPath}`)
  for (const path of [join(mountPoint, 'c'), join(mountPoint, 'a bc'), '/run/absent'])
    assert.is(await findDiskProblem(path, host), undefined)
})

test('a pod does not wait for a mount that it creates itself, but for the disk below it', async () => {
  const dataDir = tempDir()
  const host = { dataDir, fstabPath: join(dataDir, 'fstab') }
  await using disk = openBay(tempDir())
  disk.insert(createImage())
  await using own = openBay(join(disk.path, 'remote'))
  const volume = { name: 'v', hostPath: { path: `${own.path}/`, type: '' } }
  const volumeMounts = [{ name: 'v', mountPath: '/v', mountPropagation: 'Bidirectional' }]
  const [used] = listUsedPaths({ spec: { volumes: [volume], containers: [{ volumeMounts }] } } as Pod, volume)
  assert.ok(used)
  own.insert(createImage())
  await recordHostPath(used, host)
  own.eject()
  assert.is(await findDiskProblem(own.path, host), undefined)

  // Another pod, which only reads the mount, records it.
  own.insert(createImage())
  await recordDisk(own.path, host)
  own.eject()
  assert.is(await findHostPathProblem(used, host), undefined)
  writeFileSync(host.fstabPath, `LABEL=a ${own.path} ext4`)
  assert.match((await findHostPathProblem(used, host)) ?? '', `the disk at ${own.path} is not mounted`)
  disk.eject()
  assert.match((await findHostPathProblem(used, host)) ?? '', `the disk at ${disk.path} is not mounted`)
})

for (const type of ['provisioned', 'local', 'DirectoryOrCreate'])
  test(`a ${type} volume whose directory was deleted or recreated is missing until it has files`, async () => {
    const dataDir = tempDir()
    const userPath = type === 'provisioned' ? undefined : join(tempDir(), 'db')
    const path = userPath ?? join(dataDir, 'agent/volumes', VOLUME)
    mkdirSync(path, { recursive: true })
    await using agent = await startReports(dataDir, userPath, type)
    const first = await agent.check()
    assert.equal([first.state, first.isLocal], ['Present', userPath ? true : undefined])
    rmSync(path, { recursive: true })
    const deleted = await agent.check()
    assert.equal([deleted.state, deleted.isDiskAbsent], ['Missing', undefined])
    mkdirSync(path)
    assert.match((await agent.check()).message ?? '', 'was replaced')
    writeFileSync(join(path, 'file'), 'restored')
    const { state, message, rollback } = await agent.check()
    assert.equal([state, message, rollback], ['Present', undefined, undefined])
  })

for (const type of ['provisioned', 'local'])
  test(`the rollback of a ${type} volume's disk is reported, unlike a remount, a copy or a restored server`, async () => {
    const dataDir = tempDir()
    await using bay = openBay(type === 'local' ? tempDir() : join(dataDir, 'agent/volumes'))
    const [original, replacement, files] = [createImage(), createImage(), tempDir()]
    const path = type === 'local' ? join(bay.path, 'db') : join(bay.path, VOLUME)
    bay.insert(original)
    mkdirSync(path)
    await using agent = await startReports(dataDir, type === 'local' ? path : undefined)
    const expectHealthy = async (): Promise<void> => {
      const { state, rollback, isDiskAbsent } = await agent.check()
      assert.equal([state, rollback, isDiskAbsent], ['Present', undefined, undefined])
      await agent.advance()
    }
    await expectHealthy()
    execFileSync('cp', ['-a', `${bay.path}/.`, files])

    bay.eject()
    assert.match((await agent.check()).message ?? '', 'is not mounted')
    assert.ok((await agent.check()).isDiskAbsent)
    await agent.advance()
    assert.equal(readdirSync(bay.path), [])
    bay.insert(original)
    await expectHealthy()
    await agent.setStatus({ report: { sequence: 1 } })
    await expectHealthy()
    bay.insert(replacement)
    assert.is((await agent.check()).state, 'Missing')
    execFileSync('cp', ['-a', `${files}/.`, bay.path])
    await expectHealthy()

    const snapshot = bay.snapshot(replacement)
    await agent.advance()
    bay.insert(snapshot)
    const { rollback } = await agent.check()
    assert.ok(rollback?.dataTime)
    await agent.advance()
    assert.equal((await agent.check()).rollback, rollback)
    assert.equal(readdirSync(path), [])
  })

test.run()
