/** Boots a disk without `os run`, whose config drive would hide every other source of user data. */
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { hardwareArguments, QEMU } from '../../../bin/os/run/qemu.ts'
import { tempDir } from '../temp-dir.ts'
import { COUNTED_CLOCK, Guest } from './guest.ts'
import { runIsolated, STEP, shell, startIsolated, WORK } from './host.ts'

/** `disk` holds options of QEMU's `-drive`. */
export async function bootDisk(disk: string, qemuArguments = ''): Promise<Guest> {
  const consoleFile = join(WORK, 'console.log')
  const hardware = hardwareArguments({ accelerator: 'tcg', cpus: 1, memory: 2 ** 30, consoleFile, disk })
  const network = '-nic user,model=virtio-net-pci,ipv6=off,hostfwd=tcp:127.0.0.1:2222-:22'
  const guest = await Guest.start([QEMU, ...hardware, network, COUNTED_CLOCK, qemuArguments].join(' '), consoleFile)
  await guest.booted()
  return guest
}

export interface HostServer {
  /** The user data with which a guest joins. */
  readonly cloudConfig: string
  readonly kubeconfig: string
  waitForMachine(guest: Guest, name: string): Promise<string>
}

/** Starts a server on the host, in the guests' network namespace. Leases are long, because a guest's clock lags. */
export async function startHostServer(): Promise<HostServer> {
  const dataDir = join(tempDir(), 'server')
  const kubeconfig = join(dataDir, 'local')
  const flags = `--data-dir ${dataDir} --listen 0.0.0.0:6443 --advertise-host 10.0.2.2 --lease-duration 5m`
  await (await startIsolated(`flotilla up --machines 0 ${flags}`)).waitForLine(/^ready: /, STEP)
  await shell(`sed 's|server: .*|server: https://127.0.0.1:6443|' ${dataDir}/kubeconfig >${kubeconfig}`)
  const { stdout, stderr } = await runIsolated(['flotilla', 'token', 'create', '--url', '--kubeconfig', kubeconfig])
  const [credentials] = /#machine:\S+/.exec(stdout) ?? []
  assert.ok(credentials, stdout + stderr)
  return {
    kubeconfig,
    cloudConfig: `#cloud-config\ncoreos:\n  etcd2: {discovery: "https://10.0.2.2:6443/${credentials}"}\n`,
    waitForMachine: (guest, name) =>
      guest.until(`${name} to be Ready`, () =>
        guest.kubectl(`--kubeconfig ${kubeconfig} wait --for=condition=Ready machine/${name}`),
      ),
  }
}
