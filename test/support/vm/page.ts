/** Follows docs/operations/os.md, and saves the guest after joining, so that other scenarios start from there. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { commandsBelow, createManualRunner } from '../clients/manual.ts'
import { COUNTED_CLOCK, Guest } from './guest.ts'
import { OS_DATA, ROOT, shell, startIsolated, WORK } from './host.ts'
import { deployWorkloads, expectWorkloads, waitForUpdate } from './workloads.ts'

export const IMAGE = 'images/flotilla-os-1.0.qcow2'
export const MACHINE_DIRECTORY = join(OS_DATA, 'machines/server')

/** Skips what is expensive to emulate, and the time service, which reaches no server. */
export const LEAN_KERNEL = [
  'mitigations=off cryptomgr.notests init_on_alloc=0 norandmaps no_timer_check preempt=none',
  'systemd.mask=systemd-timesyncd.service systemd.mask=getty.target systemd.show_status=false',
].flatMap((line) => line.split(' '))

/** 2.0 also changes a file that the guest has edited, and adds a user, a kernel argument and an NFS server. */
const CONFIGS = {
  '1.0': { kernelArguments: LEAN_KERNEL, files: [{ path: '/etc/example.conf', content: 'a=1\n\nb=1\n' }] },
  '2.0': {
    kernelArguments: [...LEAN_KERNEL, 'example.release=2'],
    packages: ['nfs-kernel-server'],
    files: [
      { path: '/etc/example.conf', content: 'a=1\n\nb=1\nc=2\n' },
      { path: '/usr/lib/sysusers.d/example.conf', content: 'u example -\n' },
    ],
    units: [{ name: 'nfs-server.service', enable: false }],
  },
}

const textsBelow = (heading: string) => commandsBelow('operations/os.md', heading).map(({ text }) => text)

export async function buildRelease(version: keyof typeof CONFIGS): Promise<string> {
  const bundle = `images/flotilla-os-${version}.raucb`
  if (existsSync(join(WORK, bundle))) return bundle
  writeFileSync(join(WORK, `${version}.yaml`), JSON.stringify(CONFIGS[version]))
  const [command] = textsBelow(version === '1.0' ? 'Build an image' : 'Publish an update')
  await shell(`${command} --config ${version}.yaml --compression lzo`)
  return bundle
}

/** The page's `os run`, which reuses the disk of the machine named server. */
export function runServer(flags = '', qemuArguments = COUNTED_CLOCK): Promise<Guest> {
  const command = `${textsBelow('Boot it')[0]} --accel tcg --forward 6443:6443 ${flags} -- ${qemuArguments}`
  return Guest.start(command, join(MACHINE_DIRECTORY, 'console.log'))
}

export function followOnServer(guest: Guest, heading: string): Promise<void> {
  return createManualRunner({ server: guest.ssh }, new Map())(commandsBelow('operations/os.md', heading))
}

/** Lets the host's kubectl use the guest's API server. */
export async function fetchKubeconfig(guest: Guest): Promise<void> {
  const text = await guest.run('cat /var/lib/flotilla/kubeconfig')
  writeFileSync(join(WORK, 'kubeconfig'), text.replace(/https:\/\/[^\s"]+/, 'https://127.0.0.1:6443'))
}

/** From the image to a machine that runs a unit, and a pod with a volume. */
export async function bootAndJoin(flags = ''): Promise<Guest> {
  await buildRelease('1.0')
  const guest = await runServer(`--reset ${flags}`)
  await guest.booted()
  await guest.process.waitForLine(/^ready: server has booted$/)
  await followOnServer(guest, 'Start a fleet')
  await fetchKubeconfig(guest)
  await deployWorkloads(guest)
  await guest.run('sed -i s/a=1/a=local/ /etc/example.conf; useradd anna; echo kept >/home/core/note')
  return guest
}

export function serveReleases() {
  return startIsolated(textsBelow('Publish an update')[2] ?? '')
}

/** Publishes 2.0 and applies the page's policy. Build the release first, so that no guest runs idle meanwhile. */
export async function publishUpdate(guest: Guest): Promise<void> {
  if (!existsSync(join(WORK, 'www/stable.json'))) await shell(textsBelow('Publish an update')[1] ?? '')
  await serveReleases()
  const [, policy] =
    /^```yaml\n(apiVersion[^`]*)```$/m.exec(readFileSync(join(ROOT, 'docs/operations/os.md'), 'utf8')) ?? []
  await guest.kubectl('apply --validate=false -f -', policy)
}

export async function updateByChannel(): Promise<Guest> {
  await buildRelease('2.0')
  const guest = await resume()
  await publishUpdate(guest)
  await waitForUpdate(guest, { phase: 'Confirmed', version: '2.0' })
  await expectWorkloads(guest)
  return guest
}

/** Stores the guest's memory and disk, and stops it. */
export async function save(guest: Guest): Promise<void> {
  await guest.disconnect()
  await guest.monitor('stop')
  assert.is(await guest.monitor('savevm saved'), '')
  await guest.cutPower()
  await shell(`rm -rf joined joined.partial; mkdir joined.partial; cp -a ${MACHINE_DIRECTORY} joined.partial/machine
    cp kubeconfig joined.partial; mv joined.partial joined`)
}

/** Continues a copy of the saved guest, creating that first if necessary. */
export async function resume(qemuArguments = ''): Promise<Guest> {
  if (!existsSync(join(WORK, 'joined'))) await save(await bootAndJoin())
  await shell(`rm -rf ${MACHINE_DIRECTORY}; cp -a joined/machine ${MACHINE_DIRECTORY}; cp joined/kubeconfig .`)
  const guest = await runServer('', `${COUNTED_CLOCK} -loadvm saved ${qemuArguments}`)
  await guest.until('the API server', () => guest.kubectl('get --raw /readyz'))
  return guest
}
