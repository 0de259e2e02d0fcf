// deadline: 600 s
/** Faults of the control plane, on real servers. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { Lease, Machine } from '../../../crds/index.ts'
import { readKey, signCaCertificate, writeCertificate } from '../../../lib/pki/certificates.ts'
import { smallTmpfs } from '../../support/disks/small-disk.ts'
import { etcdPid, joinServer, memberNotes, startFirst } from '../../support/etcd/managed-etcd.ts'
import { startReceiver } from '../../support/network/receiver.ts'
import { type Product, startFlotilla, startProduct } from '../../support/processes/product.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'
import { expectFault, expectNotified, expectResolved, readStatus } from './check.ts'

const test = suiteOf('diagnosis of the control plane', { needs: ['root', 'etcd'] })
const DAY_MS = 86_400_000

const check = (name: string, reason: string, ...messages: RegExp[]) => ({
  object: `controlplane/${name}`,
  reason,
  messages,
})

test('status reports a hung leader, an agent newer than the server, and an almost full disk', async () => {
  await using disk = await smallTmpfs(256)
  await using server = await startProduct(['server'], { dataDir: join(disk.directory, 'data') })
  await using controllers = await startFlotilla(['controllers', '--kubeconfig', server.kubeconfig], server.kubeconfig)
  await until(async () => (await readStatus(server)).code === 0, { what: 'a healthy control plane', timeoutMs: 10_000 })
  await using receiver = await startReceiver()
  await receiver.addTo(server, 'hook', '--after', '5s')
  process.kill(controllers.pid, 'SIGSTOP')
  try {
    // No newer release exists, so the test reports the version in the agent's place.
    await server.admin.create(Machine, { metadata: { name: 'm1' } })
    await server.admin.patch(Machine, 'm1', {
      type: 'merge',
      subresource: 'status',
      body: { status: { agentVersion: '9.0.0' } },
    })
    await expectFault(server, check('versions', 'VersionSkew', /agent of m1 runs 9\.0\.0, which is newer/))
    await expectFault(server, check('leader', 'NoLeader', /holds the leader lease but last renewed it/))
    for (const object of ['controlplane/versions', 'controlplane/leader', 'machine/m1'])
      await expectNotified(receiver, object)
    await server.admin.delete(Machine, 'm1')
  } finally {
    process.kill(controllers.pid, 'SIGCONT')
  }
  await expectResolved(receiver, ['controlplane/versions', 'controlplane/leader', 'machine/m1'])
  disk.fill()
  await expectFault(server, check('disk', 'DiskSpaceLow', /has 0 MiB of 256 MiB free/))
  await expectNotified(receiver, 'controlplane/disk')
  disk.free()
  await until(() => receiver.about('controlplane/disk').join() === 'problem,resolved', {
    what: 'the disk',
    timeoutMs: 60_000,
  })
})

test('status reports a CA that is about to expire, and failing backups', async () => {
  const notADirectory = join(tempDir(), 'backups')
  writeFileSync(notADirectory, '')
  await using server = await startProduct(['server', '--backup-interval', '2s', '--backup-dir', notADirectory])
  // A server renews its CA when it starts, so this is the file of one that has run for years.
  const pki = join(server.dataDir, 'pki')
  const original = readFileSync(join(pki, 'ca.crt'))
  await using receiver = await startReceiver()
  await receiver.addTo(server, 'hook', '--after', '2s')
  const issuer = { subject: { commonName: 'old' }, key: (await readKey(pki, 'ca')) ?? '' }
  const [from, to] = [new Date(Date.now() - 3_000 * DAY_MS), new Date(Date.now() + 10.5 * DAY_MS)]
  await writeCertificate(pki, 'ca', await signCaCertificate(issuer, from, to))
  await expectFault(server, check('certificates', 'CertificateExpiring', /ca\.crt of server \S+ expires in 10d/))
  await expectFault(server, check('backup', 'BackupFailed', /backups/))
  const objects = ['controlplane/certificates', 'controlplane/backup']
  for (const object of objects) await expectNotified(receiver, object)
  writeFileSync(join(pki, 'ca.crt'), original)
  rmSync(notADirectory)
  const areResolved = () => objects.every((object) => receiver.about(object).join() === 'problem,resolved')
  await until(areResolved, { what: 'both problems to be resolved', timeoutMs: 90_000 })
})

test('status reports the loss of an etcd member, and then of the quorum', async () => {
  await using first = await startFirst()
  await using second = await joinServer(first.kubeconfig)
  await using third = await joinServer(first.kubeconfig)
  const { problems, notices } = await readStatus(first)
  assert.equal([problems.map(({ object }) => object.name), notices], [['leader'], []])
  await using receiver = await startReceiver()
  await receiver.addTo(first, 'hook', '--after', '5s')
  await expectNotified(receiver, 'controlplane/leader')
  const sent = (reason: string) =>
    receiver
      .messages()
      .flatMap((each) => (each.reason === reason ? each.type : []))
      .join()
  const expectSent = (reason: string, types: string) =>
    until(() => assert.is(sent(reason), types) ?? true, { what: `${types} of ${reason}`, timeoutMs: 60_000 })
  // The first member to hang is that of the server that sends, and another server answers the commands.
  const { spec } = await first.admin.get(Lease, 'flotilla-notifier', { namespace: 'kube-system' })
  const sends = ({ dataDir }: Product) => Number(memberNotes(dataDir).name === spec?.holderIdentity)
  const [sender, other, observer] = [first, second, third].sort((a, b) => sends(b) - sends(a)) as [
    Product,
    Product,
    Product,
  ]
  const members = [sender, other].map(({ dataDir }) => etcdPid(dataDir))
  try {
    process.kill(members[0] as number, 'SIGSTOP')
    await expectFault(observer, check('store', 'MemberUnreachable', /2 of 3 members are healthy; unreachable: /))
    await expectSent('MemberUnreachable', 'problem')
    process.kill(members[1] as number, 'SIGSTOP')
    await expectFault(observer, check('store', 'StoreUnavailable', /quorum/))
    await expectSent('StoreUnavailable', 'problem')
  } finally {
    for (const pid of members) process.kill(pid, 'SIGCONT')
  }
  for (const reason of ['MemberUnreachable', 'StoreUnavailable']) await expectSent(reason, 'problem,resolved')
  assert.is(sent('NoLeader'), 'problem')
})

test.run()
