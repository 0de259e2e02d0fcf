// deadline: 900 s
/** Bare Debian hosts form a fleet with the package and `flotilla join`, as in docs/operations/bootstrap.md. */
import * as assert from 'uvu/assert'
import { openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { suiteOf } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('bootstrap on hosts with systemd', { needs: ['lab', 'mmdebstrap'] })
const SERVERS = ['one', 'two', 'three']

test('three hosts become servers despite a power cut, and a fourth becomes a machine', async () => {
  await using hosts = await openDebianHosts()
  const { on } = hosts
  await hosts.providePackage()
  await Promise.all([...SERVERS, 'four'].map(hosts.create))
  const install = 'apt install etcd-server ./flotilla_*.deb && systemctl disable --now etcd'
  await Promise.all([...SERVERS.map((name) => on(name, install)), on('four', 'apt install ./flotilla_*.deb')])
  const peers = SERVERS.map((name) => hosts.machine(name).address).join()
  const url = await on('one', `flotilla token create --bootstrap --size 3 --peers ${peers} 2>/dev/null`)
  const join = `flotilla join '${url}' --lease-duration 60s`
  const startJoin = (name: string) => on(name, `${join} >join.log 2>&1 &`)
  const printed = (name: string, command: string, pattern: RegExp) =>
    until(async () => pattern.test(await on(name, command)), {
      what: `${pattern} on ${name}`,
      timeoutMs: 150_000,
    }).catch(async (cause) => {
      const state = await on(
        name,
        `${command}; flotilla get machines; cat join.log; journalctl -o cat -n 40 -u "flotilla-*"`,
      )
      throw new Error(`no ${pattern} on ${name}:\n${state}`, { cause })
    })

  await startJoin('one')
  await printed('one', 'cat join.log', /^waiting for hosts: found 1 of 3/m)
  await hosts.machine('one').kill()
  await hosts.machine('one').start()
  await Promise.all(['two', 'three'].map(startJoin))
  for (const name of ['two', 'three']) await printed(name, 'cat join.log', /^ready: this host is a server and machine/m)
  await printed('one', 'journalctl -u flotilla-bootstrap -o cat', /^ready: this host is a server and machine one$/m)
  await printed('two', 'flotilla cluster status', /3 of 3 members are healthy/)

  // The fixture gives every host its own lease.
  await on('four', 'rm /etc/flotilla/agent.env')
  assert.match(await on('four', `flotilla join '${url}' --lease-duration 8s`), /^ready: this host is machine four$/m)
  assert.match(await on('four', 'cat /etc/flotilla/agent.env'), 'FLOTILLA_LEASE_DURATION="8s"')
  await printed('four', 'systemctl show -P ActiveState flotilla-bootstrap', /^inactive$/)
  await printed('three', 'flotilla get machines --no-headers | grep -cw True', /^4$/)
  assert.is(await on('four', 'find /var/lib/flotilla /etc/flotilla -name ca.key'), '')
  assert.is(await on('four', 'stat -c %a /etc/flotilla/bootstrap.env'), '600')
  for (const name of SERVERS) assert.not.match(await on(name, 'cat /etc/flotilla/server.env'), /CLUSTER_INIT/)
  assert.not.match(await on('two', 'journalctl -o cat; cat /proc/[0-9]*/cmdline || true'), url.slice(-16))

  assert.match(await on('four', join), /has already joined/)
  const another = `flotilla join "$(flotilla token create --bootstrap --peers ${peers})" || true`
  assert.match(await on('four', another), /already belongs to a fleet/)
  assert.match(await on('one', 'flotilla uninstall'), /^flotilla-bootstrap\.service: stopped$/m)
})

test.run()
