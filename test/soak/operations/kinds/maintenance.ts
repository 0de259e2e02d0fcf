/** The rotations of keys, and the upgrade. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Machine } from '../../../../crds/machine/machine.ts'
import { API_PORT } from '../../fleet.ts'
import { DEPLOYED, SHOP, STORES } from '../applications.ts'
import type { Fleet } from '../fleet.ts'
import { type Operator, patienceMs } from '../operator.ts'
import { asTenant } from '../tenant.ts'

const DATA = 'var/lib/flotilla'

/** Replaces the workstation's package and command with the same build under the next patch version. */
const buildUpgrade = (from: string, to: string): string => `set -e
[ -d tree ] || dpkg-deb --raw-extract dist/package/*.deb tree
sed -i 's/^Version: .*/Version: ${to}/' tree/DEBIAN/control
sed -i 's/name:"flotilla",version:"${from}"/name:"flotilla",version:"${to}"/' tree/usr/lib/flotilla/dist/*.js dist/*.js
rm dist/package/*.deb
dpkg-deb --build --root-owner-group -Zzstd -z1 tree dist/package`

export async function rotateSecrets(operator: Operator): Promise<void> {
  const readKeys = async (): Promise<string[]> => {
    const { keys } = await operator.query<{ keys: { name: string }[] }>('flotilla secrets status')
    return keys.map(({ name }) => name)
  }
  const before = await readKeys()
  const command = await operator.achieve('flotilla secrets rotate')
  const countOld = async (): Promise<string> => String((await readKeys()).filter((key) => before.includes(key)).length)
  await operator.expect(command, 'the old keys in use', '0', countOld)
}

/** The later restores show that the repository still opens. */
export async function rotateBackupKey(operator: Operator): Promise<void> {
  const { fleet } = operator.run
  const before = await operator.persist(() => fleet.read('flotilla backups key 2>/dev/null'))
  const command = await operator.achieve('flotilla backups rotate-key >backup.key')
  const printed = readFileSync(join(fleet.hosts.directory, 'backup.key'), 'utf8').trim()
  const describeKeys = (): string => {
    const keys = fleet.withRole('server').map((host) => fleet.readFile(host, `${DATA}/pki/backup.key`).trim())
    return printed !== before && keys.every((key) => key === printed) ? 'the printed key' : 'another key'
  }
  await operator.expect(command, "the servers' backup key", 'the printed key', describeKeys)
}

/** Step 3 of the manual's procedure. */
function copyKubeconfig(fleet: Fleet, server: string): void {
  const url = `https://${fleet.hosts.machine(server).address}:${API_PORT}`
  fleet.write('fleet.kubeconfig', fleet.readFile(server, `${DATA}/kubeconfig`).replace(/https:\/\/[^\s"']+/, url))
}

export async function rotateCa(operator: Operator): Promise<void> {
  const { fleet } = operator.run
  const servers = fleet.withRole('server')
  const source = servers.find((host) => !operator.step.victims?.includes(host)) ?? servers[0] ?? ''
  const oldCa = fleet.readFile(source, `${DATA}/pki/ca.crt`).trim()
  const rotation = await operator.achieve('flotilla ca rotate')
  const findOldMachines = async (): Promise<string> => {
    const { machines } = await operator.query<{ machines: { name: string; usesNewCA: boolean }[] }>(
      'flotilla ca status',
    )
    return machines.flatMap(({ name, usesNewCA }) => (usesNewCA ? [] : name)).join(', ') || 'none'
  }
  await operator.expect(rotation, 'the machines with an old certificate', 'none', findOldMachines, patienceMs())
  await operator.persist(() => copyKubeconfig(fleet, source))
  // Any command adds the new CA to a user's kubeconfig.
  await operator.achieve(asTenant('flotilla compose ps'))
  const finish = await operator.achieve('flotilla ca finish', { alreadyDone: /no CA rotation is in progress/ })
  const findTrusting = (): string =>
    servers.filter((host) => fleet.readFile(host, `${DATA}/pki/ca.crt`).includes(oldCa)).join(', ') || 'none'
  await operator.expect(finish, 'the servers that trust the old CA', 'none', findTrusting)
  // It reads from the API with the pod's token.
  await operator.achieve(`flotilla exec pod/pg-0 -n ${SHOP} -- patronictl list`)
}

function listWorkloadProcesses(fleet: Fleet): string {
  const describe = (host: string): string[] =>
    [...STORES, ...DEPLOYED].flatMap((name) => fleet.processesOf(name, host).map((pid) => `${name} ${host}:${pid}`))
  return [...fleet.members.keys()].flatMap(describe).join(', ')
}

export async function upgrade(operator: Operator): Promise<void> {
  const { fleet } = operator.run
  const current = await fleet.read('dpkg-deb --field dist/package/*.deb Version')
  const version = current.replace(/\d+$/, (patch) => String(Number(patch) + 1))
  await fleet.read(buildUpgrade(current, version))
  const processes = listWorkloadProcesses(fleet)
  const command = await operator.achieve('flotilla upgrade dist/package/*.deb --soak 2s')
  const readVersions = async (): Promise<string> => {
    const { items } = await operator.query<{ items: Machine[] }>('flotilla get machines')
    const hosts = [...fleet.members.keys()]
    const installed = await Promise.all(
      hosts.map((host) => fleet.hosts.on(host, 'dpkg-query --show flotilla | cut -f2')),
    )
    return [...new Set([...installed, ...items.map(({ status }) => status?.agentVersion)])].join(', ')
  }
  await operator.expect(command, 'the installed and running versions', version, readVersions)
  if (!operator.step.isDisturbed)
    await operator.expect(command, "the workloads' processes", processes, () => listWorkloadProcesses(fleet))
}
