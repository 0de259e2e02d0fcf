// deadline: 180 s
/** Checks that the disk faults of the test hosts have the effects on which the other tests in this directory rely. */
import { rejects } from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type DebianHosts, openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { HostDisk } from '../../support/lab/host-disk.ts'
import { suiteOf } from '../../support/requirements.ts'
import { untilMatches } from '../../support/until.ts'

const test = suiteOf('the disks of test hosts', { needs: ['lab', 'mmdebstrap', 'loop devices', 'xfs'] })
const BOOT_TIMEOUT_MS = 150_000

async function boot(hosts: DebianHosts): Promise<void> {
  await hosts.machine('host').start()
  await hosts.machine('host').waitRunning(BOOT_TIMEOUT_MS)
}

async function powerCycle(hosts: DebianHosts): Promise<void> {
  await hosts.disk('host').cutPower()
  await boot(hosts)
}

async function hangWriter(hosts: DebianHosts, file: string): Promise<void> {
  await hosts.disk('host').hang()
  const pid = await hosts.on('host', `touch ${file} &>/dev/null & echo $!`)
  await untilMatches(() => hosts.on('host', `cat /proc/${pid}/status`), /disk sleep/, {})
  await hosts.on('host', `test ! -e ${file}`)
}

for (const fileSystem of ['ext4', 'xfs'] as const) {
  test(`${fileSystem}: a cut loses only unsynced data, and a rollback everything since the snapshot`, async () => {
    await using hosts = await openDebianHosts({ disks: { fileSystem } })
    await hosts.create('host')
    const disk = hosts.disk('host')
    await hosts.on('host', '! grep -r unsafe-io /etc/dpkg')
    await rejects(disk.snapshot(), /is running/)
    await hosts.on('host', 'echo synced >file && sync file . && echo unsynced >>file')
    await disk.cutPower()
    await disk.snapshot()
    await boot(hosts)
    assert.is(await hosts.on('host', 'cat file'), 'synced')

    await hosts.on('host', 'echo newer >file')
    await hosts.machine('host').reboot()
    await boot(hosts)
    assert.is(await hosts.on('host', 'cat file'), 'newer')
    await disk.cutPower()
    await disk.rollBack()
    await boot(hosts)
    assert.is(await hosts.on('host', 'cat file'), 'synced')
  })

  test(`${fileSystem}: a bad disk rejects or blocks writes until it is repaired`, async () => {
    await using hosts = await openDebianHosts({ disks: { fileSystem } })
    const host = await hosts.create('host')
    const disk = hosts.disk('host')
    const write = () => writeFile(join(`/proc/${host.pid()}/root`, 'root/file'), 'text')
    await disk.fail()
    await rejects(write(), { code: 'EIO' })
    await powerCycle(hosts)
    if (fileSystem === 'ext4') {
      await disk.makeReadOnly()
      await rejects(write(), { code: 'EROFS' })
      await powerCycle(hosts)
    }
    await write()

    await hangWriter(hosts, 'thawed')
    await disk.thaw()
    await untilMatches(() => hosts.on('host', 'ls'), /thawed/, {})
    await hangWriter(hosts, 'cut')
    await powerCycle(hosts)
    await hangWriter(hosts, 'disposed')
  })
}

test("a fault refuses a file system that is not the host's image", async () => {
  await using hosts = await openDebianHosts({ disks: { fileSystem: 'ext4' } })
  const [host] = await Promise.all([hosts.create('host'), hosts.create('other')])
  const path = join(hosts.dataDir, 'machines/other/root.img')
  const disk = new HostDisk(host, { path, type: 'ext4', mountPoint: '/' })
  for (const fault of ['fail', 'hang', 'makeReadOnly'] as const) await rejects(disk[fault](), /is not a working mount/)
  for (const name of ['host', 'other']) await hosts.on(name, 'touch file')
})

test.run()
