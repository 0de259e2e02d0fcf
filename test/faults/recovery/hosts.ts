/** Installed hosts on which the manual's recovery procedures are played. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { commandsBelow, createManualRunner } from '../../support/clients/manual.ts'
import { openDebianHosts } from '../../support/lab/debian-hosts.ts'
import { until } from '../../support/until.ts'

export const DATA = '/var/lib/flotilla'
export const NEEDS = { needs: ['lab', 'etcd', 'mmdebstrap'] } as const
const NAMES = ['server', 'second', 'third', 'web-1']
const SECRET = '{apiVersion: v1, kind: Secret, metadata: {name: db}, stringData: {password: hunter2}}'

export type RecoveryHosts = Awaited<ReturnType<typeof openRecoveryHosts>>

/** `server` is installed with the embedded store, and holds a Secret. */
export async function openRecoveryHosts() {
  const hosts = await openDebianHosts()
  const { on } = hosts
  const shells = Object.fromEntries(NAMES.map((name) => [name, hosts.shell(name)]))
  const pathOf = (name: string, path: string) => join(`/proc/${hosts.machine(name).pid()}/root`, path)
  /** An unused address on the hosts' network. */
  const spareAddress = () => hosts.machine('server').address.replace(/\d+$/, '199')
  return {
    ...hosts,
    spareAddress,
    async install() {
      await hosts.providePackage()
      await hosts.create('server')
      await on(
        'server',
        `apt install ./flotilla_*.deb && flotilla install server && echo '${SECRET}' | flotilla apply -f -`,
      )
    },
    follow(page: string, heading: string) {
      const addresses = new Map([
        ['10.0.0.1', hosts.machine('server').address],
        ['10.0.0.9', spareAddress()],
      ])
      return createManualRunner(shells, addresses)(commandsBelow(page, heading))
    },
    read: (name: string, path: string) => readFileSync(pathOf(name, path)),
    write: (name: string, path: string, content: Buffer) => writeFileSync(pathOf(name, path), content),
    /** Replaces hosts with new ones of the same names and addresses. */
    async reinstall(...names: string[]) {
      for (const name of names) await hosts.destroy(name)
      for (const name of names) await hosts.create(name)
    },
    async joinMachine(name: string) {
      await on(name, /^flotilla join .*$/m.exec(await on('server', 'flotilla token create'))?.[0] ?? 'false')
    },
    /** Moves `server` to the spare address while it is stopped, as a reboot with a new DHCP lease would. */
    async renumberServer() {
      const script = `set -e; systemctl stop flotilla-server
        set -- $(ip -o -4 address show scope global | grep ' ${hosts.machine('server').address}/'); route=$(ip route show default)
        ip address del $4 dev $2; ip address add ${spareAddress()}/\${4#*/} dev $2; [ -z "$route" ] || ip route replace $route
        systemctl start flotilla-server`
      await on('server', script)
    },
    /** Waits for an error with which a host's server has exited. */
    serverReports: (name: string, text: string) =>
      until(() => on(name, `journalctl -u flotilla-server -o cat | grep '^flotilla: ' | grep -F '${text}'`), {
        what: `the error "${text}"`,
        timeoutMs: 40_000,
      }),
    /** Rejects unless the host's server returns the Secret and accepts a write. */
    async checkData(name: string) {
      assert.match(await on(name, 'flotilla get secret db -o json'), btoa('hunter2'))
      await on(name, 'flotilla token create')
    },
  }
}
