import * as assert from 'uvu/assert'
import { vmTest } from '../support/vm/host.ts'
import { bootAndJoin, save } from '../support/vm/page.ts'

vmTest('on BIOS, following the manual gives a machine that runs a unit, pod and volume on cgroup v2', async () => {
  const guest = await bootAndJoin()
  assert.is(await guest.run('test ! -e /sys/firmware/efi; stat -fc %T /sys/fs/cgroup'), 'cgroup2fs')
  assert.is((await guest.kubectl('exec deploy/notes -- cat /sys/fs/cgroup/memory.max')).trim(), String(64 * 2 ** 20))
  assert.is(await guest.run('systemctl --failed --no-legend'), '')
  assert.match(await guest.run('findmnt -no FSTYPE,OPTIONS /'), /^squashfs +ro\b/)
  assert.ok(Number(await guest.run('findmnt -bno SIZE /var')) > 16 * 2 ** 30, 'the data partition fills the disk')
  assert.match(await guest.run('sshd -T'), 'passwordauthentication no')
  assert.is(await guest.run("awk -F: '$2 !~ /^[*!]/' /etc/shadow"), '', 'no account has a password')
  const active = await guest.ssh('systemctl is-active haproxy etcd rpcbind nftables')
  assert.equal(new Set(active.output.trim().split('\n')).has('active'), false)
  await guest.until('Docker to join the pod network', async () =>
    /inet 10\.244\./.test(await guest.run('ip -4 address show docker0')),
  )
  await save(guest)
})
