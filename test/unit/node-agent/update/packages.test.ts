import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { UpdateRefusedError } from '../../../../node-agent/update/engine.ts'
import { packagesEngine, watchRebootRequired } from '../../../../node-agent/update/packages.ts'
import { tempDir } from '../../../support/temp-dir.ts'
import { until } from '../../../support/until.ts'

const test = suite('packages that require a reboot')
const { signal } = new AbortController()

/** As Debian's packages write it. */
async function requestReboot(directory: string, packages: string | undefined): Promise<void> {
  await writeFile(join(directory, 'reboot-required'), '*** System restart required ***\n')
  if (packages !== undefined) await writeFile(join(directory, 'reboot-required.pkgs'), packages)
}

const CASES = [
  { title: 'no package', packages: null, waiting: undefined },
  { title: 'a duplicate package', packages: 'linux-image-6.2\nlinux-image-6.2\n', waiting: 'linux-image-6.2' },
  { title: 'many packages', packages: 'e\nd\nc\nb\na\n', waiting: 'a, b, c and 2 more' },
  { title: 'an unnamed package', packages: undefined, waiting: 'packages' },
]

for (const { title, packages, waiting } of CASES)
  test(`the reason for a required reboot with ${title}`, async () => {
    const directory = tempDir()
    if (packages !== null) await requestReboot(directory, packages)
    const facts = await packagesEngine({ folder: directory, kernel: '6.1' }).inspect(signal)
    assert.equal([facts.version, facts.pendingPackages, facts.slots], ['6.1', waiting, []])
  })

test('the appearance and removal of reboot-required are detected', async () => {
  const directory = tempDir()
  const stopping = new AbortController()
  let changes = 0
  const onChange = (): void => {
    changes++
  }
  const following = watchRebootRequired(onChange, {
    folder: directory,
    log: pino({ level: 'silent' }),
    signal: stopping.signal,
  })
  await writeFile(join(directory, 'utmp'), '')
  await requestReboot(directory, 'libc6')
  const seen = await until(() => changes, { what: 'the request is seen' })
  await rm(join(directory, 'reboot-required'))
  await until(() => changes > seen, { what: 'its end is seen' })
  stopping.abort()
  await following
})

test('an OS image is rejected on a machine that updates through packages', async () => {
  const file = { path: '/2.0', version: '2.0', compatible: undefined, allowDowngrade: false }
  const staging = packagesEngine().stage({ ...file, diskWriteBytesPerSecond: undefined }, () => {}, signal)
  assert.instance(await staging.catch((error: unknown) => error), UpdateRefusedError)
})

test.run()
