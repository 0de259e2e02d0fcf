/** Saves hosts with ext4 disks and the credentials of their workstation, and boots clones of them in another lab. */
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { runOrThrow } from '../../../lib/os/command.ts'
import type { SshHosts } from '../machine-add/hosts.ts'

const CREDENTIALS = ['key', 'key.pub', 'fleet.kubeconfig']
/** Lists the hosts in the order in which the lab gave them their addresses. */
const INDEX = 'hosts.json'
const TIMEOUT_MS = 300_000

interface SavedHost {
  readonly name: string
  readonly address: string
}

async function copyCredentials(source: string, target: string): Promise<void> {
  for (const file of CREDENTIALS) await copyFile(join(source, file), join(target, file))
}

/** Shuts all hosts down, and moves them from the lab into the directory `snapshot`. */
export async function moveToSnapshot(hosts: SshHosts, snapshot: string): Promise<void> {
  const machines = hosts.lab.machines()
  await Promise.all(machines.map((machine) => machine.poweroff()))
  for (const { name } of machines) {
    // The host is off, so this only waits for the release of its disk, and checks it.
    await hosts.disk(name).cutPower()
    await runOrThrow('mv', [hosts.directoryOf(name), join(snapshot, name)], { timeoutMs: TIMEOUT_MS })
    await hosts.destroy(name)
  }
  const saved: SavedHost[] = machines.map(({ name, address }) => ({ name, address }))
  await writeFile(join(snapshot, INDEX), JSON.stringify(saved))
  await copyCredentials(hosts.directory, snapshot)
}

/** The lab must be empty and have the network of the snapshot, because certificates and etcd name the addresses. */
export async function bootClones(hosts: SshHosts, snapshot: string): Promise<void> {
  const saved: SavedHost[] = JSON.parse(await readFile(join(snapshot, INDEX), 'utf8'))
  const copyHost = async ({ name }: SavedHost): Promise<void> => {
    const target = hosts.directoryOf(name)
    await mkdir(dirname(target), { recursive: true })
    await runOrThrow('cp', ['--archive', '--sparse=always', join(snapshot, name), target], { timeoutMs: TIMEOUT_MS })
  }
  await Promise.all(saved.map(copyHost))
  await copyCredentials(snapshot, hosts.directory)
  for (const { name, address } of saved) {
    const clone = await hosts.boot(name)
    if (clone.address !== address) throw new Error(`the clone of ${name} has ${clone.address} instead of ${address}`)
  }
  for (const { name } of saved) {
    await hosts.machine(name).waitRunning(TIMEOUT_MS)
    await hosts.register(name)
  }
}
