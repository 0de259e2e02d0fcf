/** The real RAUC with the boot loader of `flotilla up`, in namespaces of their own. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { buildBundle, openSigner } from '../../../bin/os/host/bundle.ts'
import { EXAMPLE_COMPATIBLE, exampleContent } from '../../../bin/os/host/example.ts'
import { grubMenu } from '../../../bin/os/host/grub-menu.ts'
import { runOrThrow } from '../../../lib/os/command.ts'
import { type RefusalReason, type ReleaseFile, UpdateRefusedError } from '../../../node-agent/update/engine.ts'
import { updateEngineSuite } from '../../suites/update-engine-suite.ts'
import { RAUC_HOST_REQUIREMENTS, type RaucHost, releases, startRaucHost, traces } from '../../support/lab/rauc-host.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const silent = () => undefined
const { signal } = new AbortController()
const created = releases()

type Refused = readonly { readonly file: ReleaseFile; readonly reason: RefusalReason }[]

async function refusedOn(host: RaucHost): Promise<Refused> {
  const good = readFileSync(await created.file('4.0'))
  const directory = tempDir()
  const given = async (name: string, content: Uint8Array, reason: RefusalReason) => {
    writeFileSync(join(directory, name), content)
    const file = await host.give(join(directory, name), name)
    return { file: { ...file, version: '4.0' }, reason }
  }
  const flipped = Buffer.from(good)
  flipped[1000] = (flipped[1000] ?? 0) ^ 0xff
  const other = join(directory, 'other.raucb')
  await buildBundle(other, exampleContent('4.0'), await openSigner(join(directory, 'pki')))
  const foreign = join(directory, 'foreign.raucb')
  await buildBundle(foreign, { ...exampleContent('4.0'), compatible: 'toaster' }, await created.signer)
  return [
    await given('flipped', flipped, 'BadSignature'),
    await given('truncated', good.subarray(0, good.length - 700), 'Damaged'),
    await given('text', Buffer.from('no release at all, only words'.repeat(100)), 'Damaged'),
    await given('stranger', readFileSync(other), 'UnknownSigner'),
    await given('foreign', readFileSync(foreign), 'Incompatible'),
    { file: await host.give(await created.file('0.9'), '0.9'), reason: 'TooOld' },
    { file: { ...(await host.give(await created.file('4.0'), '4.0')), version: '4.1' }, reason: 'Incompatible' },
  ]
}

updateEngineSuite('RAUC', {
  needs: RAUC_HOST_REQUIREMENTS,
  open: async () => {
    const host = await startRaucHost(await created.signer)
    return {
      get engine() {
        return host.engine()
      },
      release: async (version) => host.give(await created.file(version), version),
      refused: () => refusedOn(host),
      reboot: host.cut,
      close: host.close,
    }
  },
})

const test = suiteOf<{ host: RaucHost }>('RAUC', { needs: RAUC_HOST_REQUIREMENTS, context: {} as { host: RaucHost } })
test.before.each(async (context) => {
  context.host = await startRaucHost(await created.signer)
})
test.after.each(({ host }) => host.close())

test('a rejected release leaves slots and variables unchanged', async ({ host }) => {
  const engine = host.engine()
  await engine.confirm(signal)
  truncateSync(host.at('/dev/slot-B'), 4096)
  const big = join(tempDir(), 'big.raucb')
  const noise = randomBytes(150_000).toString('base64')
  await buildBundle(big, exampleContent('5.0', { 'usr/share/noise': noise }), await created.signer)
  const before = traces(host)
  const tooBig = { file: await host.give(big, '5.0'), reason: 'TooBig' as const }
  for (const { file, reason } of [...(await refusedOn(host)), tooBig]) {
    const error = await engine.stage(file, silent, signal).catch((thrown: unknown) => thrown)
    assert.instance(error, UpdateRefusedError, `${reason}: ${error}`)
    assert.is((error as UpdateRefusedError).reason, reason, String(error))
    assert.equal(traces(host), before, reason)
  }
})

test('an older release is accepted if downgrades are allowed', async ({ host }) => {
  const file = await host.give(await created.file('0.9'), '0.9')
  await host.engine().stage({ ...file, allowDowngrade: true }, silent, signal)
  await host.engine().activate(3, signal)
  await host.cut()
  assert.is((await host.engine().inspect(signal)).version, '0.9')
})

test('a power loss during staging keeps the old release, and the next attempt succeeds', async ({ host }) => {
  const file = await host.give(await created.file('2.0'), '2.0')
  let cut: Promise<void> | undefined
  const onPercent = (percent: number): void => {
    if (percent >= 80) cut ??= host.cut()
  }
  await host.engine().stage(file, onPercent, signal).catch(silent)
  await cut
  assert.is((await host.engine().inspect(signal)).version, '1.0')
  await host.engine().stage(file, silent, signal)
  await host.engine().activate(3, signal)
  await host.cut()
  await host.cut()
  assert.is((await host.engine().inspect(signal)).version, '2.0', 'a cut in the trial is no failure')
})

test('variables emptied by a power loss are recreated', async ({ host }) => {
  truncateSync(host.at('/boot/grubenv'), 0)
  await host.engine().confirm(signal)
  await host.cut()
  const { slots } = await host.engine().inspect(signal)
  assert.equal(
    slots.map(({ name, isBooted, isNext }) => [name, isBooted, isNext]),
    [
      ['A', true, true],
      ['B', false, false],
    ],
  )
})

function editConfiguration({ at }: RaucHost, edit: (text: string) => string): void {
  writeFileSync(at('/etc/rauc/system.conf'), edit(readFileSync(at('/etc/rauc/system.conf'), 'utf8')))
}

test('if RAUC activates a release on install, this is reported and the activation is undone', async ({ host }) => {
  assert.is((await host.engine().inspect(signal)).setupFault, undefined)
  editConfiguration(host, (text) => text.replace('activate-installed=false', ''))
  await host.cut()
  assert.match((await host.engine().inspect(signal)).setupFault ?? '', 'set activate-installed=false')
  await host.engine().stage(await host.give(await created.file('2.0'), '2.0'), silent, signal)
  await host.cut()
  assert.is((await host.engine().inspect(signal)).version, '1.0')
})

test('a GRUB menu that reads a different grubenv than RAUC writes is reported', async ({ host }) => {
  const earlier = JSON.parse(readFileSync(join(import.meta.dirname, '../../fixtures/update-init-0.1.0.json'), 'utf8'))
  mkdirSync(host.at('/boot/grub'))
  writeFileSync(host.at('/boot/grub/custom.cfg'), earlier['/boot/grub/custom.cfg'])
  const { setupFault = '' } = await host.engine().inspect(signal)
  assert.match(setupFault, 'reads /boot/grub/grubenv, but RAUC writes /boot/grubenv')
  writeFileSync(host.at('/boot/grub/custom.cfg'), grubMenu)
  assert.is((await host.engine().inspect(signal)).setupFault, undefined)
})

test('a rescue slot is never written or activated', async ({ host }) => {
  const rescue = '[slot.rescue.0]\ndevice=/dev/null\ntype=raw\nbootname=R\n\n[slot.rootfs.0]'
  editConfiguration(host, (text) => text.replace('[slot.rootfs.0]', rescue))
  await host.cut()
  await host.engine().stage(await host.give(await created.file('2.0'), '2.0'), silent, signal)
  await host.engine().activate(3, signal)
  await host.cut()
  assert.is((await host.engine().inspect(signal)).version, '2.0')
  await host.engine().rollBack(signal)
  await host.cut()
  assert.is((await host.engine().inspect(signal)).version, '1.0')
})

const MODIFIED_IMAGES = {
  'a tar archive for an ext4 slot': { type: 'ext4', image: 'filename=rootfs.tar' },
  'an image that a hook modifies': {
    type: 'raw',
    image: 'filename=rootfs.img\nhooks=post-install\n[hooks]\nfilename=hook',
  },
}
for (const [name, { type, image }] of Object.entries(MODIFIED_IMAGES))
  test(`${name} is staged`, async ({ host }) => {
    editConfiguration(host, (text) => text.replaceAll('type=raw', `type=${type}`))
    await host.cut()
    const [cwd, bundle] = [tempDir(), join(tempDir(), '7.0.raucb')]
    writeFileSync(join(cwd, 'rootfs.img'), randomBytes(20_000))
    writeFileSync(join(cwd, 'hook'), '#!/bin/sh\necho modified 1<>"$RAUC_SLOT_DEVICE"\n', { mode: 0o755 })
    await runOrThrow('tar', ['-cf', 'rootfs.tar', 'rootfs.img'], { cwd })
    const update = `[update]\ncompatible=${EXAMPLE_COMPATIBLE}\nversion=7.0\n[bundle]\nformat=plain`
    writeFileSync(join(cwd, 'manifest.raucm'), `${update}\n[image.rootfs]\n${image}\n`)
    const { certificateFile, keyFile } = await created.signer
    await runOrThrow('rauc', ['bundle', '--cert', certificateFile, '--key', keyFile, cwd, bundle])
    await host.engine().stage(await host.give(bundle, '7.0'), silent, signal)
    assert.is((await host.engine().inspect(signal)).slots[1]?.version, '7.0')
  })

test.run()
