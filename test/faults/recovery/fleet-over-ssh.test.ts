// deadline: 900 s
/** Loses a fleet from `machine init`, and follows the manual's page that rebuilds it with `machine add`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { commandsBelow, createManualRunner } from '../../support/clients/manual.ts'
import { suiteOf } from '../../support/requirements.ts'
import { scenario } from '../../support/scenario.ts'
import { until } from '../../support/until.ts'
import { openSshHosts, type SshHosts } from '../machine-add/hosts.ts'

const test = suiteOf('recovery of a lost fleet over SSH', {
  needs: ['lab', 'mmdebstrap', 'sshd', 'wireguard', 'rclone'],
})
const step = scenario(test)
const SLOW = { timeoutMs: 120_000 }
const PACKAGES = ['restic', 'docker.io', 'nftables', 'conntrack', 'wireguard-tools', 'wireguard-go']
const NEW_HOSTS = ['new1', 'new2', 'new3']
/** The unit writes a random value once, so an empty state directory would get another. */
const UNIT = `apiVersion: flotilla.dev/v1
kind: Unit
metadata: {name: registry.service}
spec:
  content: |
    [Service]
    StateDirectory=registry
    ExecStart=/bin/sh -c 'cd /var/lib/registry; [ -s id ] || cat /proc/sys/kernel/random/uuid >id; exec sleep infinity'
`
let hosts: SshHosts
let storage: Storage
let originalState: string

async function succeeds(command: string): Promise<string> {
  const { code, output } = await hosts.workstation(command)
  assert.is(code, 0, `${command}\n${output}`)
  return output
}

async function readState(): Promise<string> {
  const unit = JSON.parse(await succeeds('flotilla get unit registry.service -o json'))
  return hosts.on(unit.status.machineName, 'cat /var/lib/registry/id')
}

test.before(async () => {
  hosts = await openSshHosts(PACKAGES)
  await hosts.create('host1')
  await hosts.providePackage()
  storage = await startRestServer(hosts.gateway('host1'))
  const credentials = Object.entries(storage.env).map(([name, value]) => `${name}=${value}\n`)
  writeFileSync(join(hosts.directory, 's3.env'), credentials.join(''))
  writeFileSync(join(hosts.directory, 'unit.yaml'), UNIT)
})
test.after(async () => {
  await storage?.[Symbol.asyncDispose]()
  await hosts?.[Symbol.asyncDispose]()
})

step('a fleet from machine init backs up a Unit', async () => {
  await succeeds('flotilla machine init root@host1')
  await succeeds('flotilla apply -f unit.yaml')
  originalState = await until(readState, { what: "the unit's state", ...SLOW })
  await succeeds(`flotilla backups enable --repository ${storage.url} --credentials-file s3.env`)
  await succeeds('flotilla volume backup unit/registry.service')
  await succeeds('flotilla backups key >backup.key')
})

step('three new servers get the same data, and keep the encrypted network', async () => {
  await Promise.all(NEW_HOSTS.map(hosts.create))
  await hosts.destroy('host1')
  await succeeds('scp -F ssh_config dist/package/*.deb backup.key s3.env root@new1:')
  const values = new Map([
    ['s3:https://s3.example/backups', storage.url],
    ['10.0.0.1', hosts.machine('new1').address],
    // Unlike ssh, scp is not wrapped on the workstation's PATH.
    ['scp ', 'scp -F ssh_config '],
  ])
  const shells = { '': (command: string) => hosts.workstation(command), new1: hosts.shell('new1') }
  const follow = createManualRunner(shells, values, { retried: /volume list/, ...SLOW })
  await follow(commandsBelow('operations/disaster-recovery.md', 'Steps'))
  assert.is(await readState(), originalState)
  assert.match(await succeeds('flotilla network status'), 'wireguard')
  await succeeds('flotilla volume backup unit/registry.service')
})

test.run()
