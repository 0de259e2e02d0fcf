/** Derives a broken release from 1.0, rolls it out, and expects the machine to fall back. */
import { existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { packSlot, signBundle } from '../../../bin/os/build/release.ts'
import { putFile } from '../../../bin/os/build/tree-files.ts'
import { openSigner } from '../../../bin/os/host/bundle.ts'
import { KERNEL_ARGS_FILE, kernelArgsFile } from '../../../bin/os/host/grub-menu.ts'
import { tempDir } from '../temp-dir.ts'
import { COUNTED_CLOCK } from './guest.ts'
import { OS_DATA, shell, trace, WORK } from './host.ts'
import { buildRelease, LEAN_KERNEL, resume, runServer, serveReleases } from './page.ts'
import { expectWorkloads, waitForUpdate } from './workloads.ts'

const VERSION = '1.1'

/** Each includes only what the failure needs, because a guest takes minutes to install a whole release. */
const CONTENTS = {
  nothing: 'rm -rf ./*',
  systemd: 'rm -rf usr/lib/flotilla usr/sbin/dockerd usr/bin/docker* usr/bin/containerd* usr/bin/etcd* usr/bin/kubectl',
  everything: 'rm usr/bin/etcd* usr/bin/kubectl',
}

export interface TrialBoot {
  /** Added to QEMU's arguments. Defaults to the counted clock. */
  readonly qemuArguments?: string
  /** What the console shows during this trial boot. */
  readonly console: RegExp
}

export interface BadRelease {
  readonly contents: keyof typeof CONTENTS
  /** Path → content. */
  readonly files?: Readonly<Record<string, string>>
  /** The policy allows exactly these trial boots. */
  readonly attempts: readonly TrialBoot[]
  /** What the machine reports as the cause. */
  readonly message?: RegExp
}

async function buildBundle({ contents, files }: BadRelease): Promise<void> {
  const bundle = await buildRelease('1.0')
  if (!existsSync(join(WORK, 'tree')))
    await shell(`rm -rf unpacked; unsquashfs -q -n -d unpacked ${bundle}; unsquashfs -q -n -d unpacked/tree unpacked/rootfs.img
      mv unpacked/tree tree; rm -r unpacked`)
  const tree = join(WORK, 'bad-tree')
  await shell(`rm -rf ${tree} www/bad.raucb; cp -al tree ${tree}; cd ${tree}; ${CONTENTS[contents]}`)
  const all = {
    '/usr/lib/os-release': `PRETTY_NAME="Flotilla OS ${VERSION}"\nID=flotilla\nIMAGE_VERSION=${VERSION}\n`,
    '/usr/lib/flotilla-os/build-id': VERSION,
    [KERNEL_ARGS_FILE]: kernelArgsFile([
      'console=ttyS0',
      'loglevel=4',
      'systemd.gpt_auto=no',
      ...LEAN_KERNEL,
      'systemd.show_status=true',
    ]),
    ...files,
  }
  for (const [path, text] of Object.entries(all)) await putFile(tree, path, text, text.startsWith('#!') ? 0o755 : 0o644)
  const context = { env: process.env, signal: new AbortController().signal }
  const slot = join(tempDir(), 'slot.img')
  await packSlot(tree, slot, 'lzo', context)
  mkdirSync(join(WORK, 'www'), { recursive: true })
  const signer = await openSigner(join(OS_DATA, 'keys'))
  await signBundle(join(WORK, 'www/bad.raucb'), { slot, version: VERSION, signer }, context)
}

/** QEMU exits at each reset, so a guest that stays in the broken release fails the scenario. */
export async function expectFallBack(release: BadRelease): Promise<void> {
  await buildBundle(release)
  await serveReleases()
  const before = await resume('-no-reboot')
  const spec = {
    release: { version: VERSION, url: 'http://10.0.2.2:8000/bad.raucb' },
    bootTries: release.attempts.length,
    healthTimeout: '2m',
  }
  const policy = { apiVersion: 'flotilla.dev/v1', kind: 'UpdatePolicy', metadata: { name: 'default' }, spec }
  await before.kubectl('create --validate=false -f -', JSON.stringify(policy))
  await before.stopped()
  // Without a kernel, GRUB continues with the other slot, so there is no separate trial boot.
  const trials = release.contents === 'nothing' ? [] : release.attempts
  for (const { qemuArguments = COUNTED_CLOCK, console: shown } of trials) {
    const trial = await runServer('', `${qemuArguments} -no-reboot`)
    await trial.stopped()
    trace(trial.console.slice(-800))
    assert.match(trial.console, shown)
  }
  const after = await runServer('', `${COUNTED_CLOCK} -no-reboot`)
  const { message = '' } = await waitForUpdate(after, { phase: 'FellBack', version: '1.0' })
  for (const { console: shown } of release.attempts.slice(trials.length)) assert.match(after.console, shown)
  if (release.message) assert.match(message, release.message)
  if (release.contents === 'everything') await expectWorkloads(after)
}
