// deadline: 120 s
/** The OS signing key over eleven years, as RAUC sees it. */
import { randomBytes } from 'node:crypto'
import { copyFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import type { CommandContext } from '../../../bin/cli/client/session.ts'
import { openKeys } from '../../../bin/os/build/keys.ts'
import { buildBundle, type Signer } from '../../../bin/os/host/bundle.ts'
import { fakeClock } from '../../support/processes/fake-clock.ts'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

const test = suiteOf('the OS signing key', { needs: ['rauc', 'libfaketime'] })

/** Opens the keys as `flotilla os build` would on that day. */
async function openOnDay(day: number, keys: string, notes: string[] = []): Promise<Signer> {
  const { now } = Date
  const context = { note: (text: string) => void notes.push(text) } as CommandContext
  Date.now = () => now() + day * 86_400_000
  try {
    return await openKeys({ keys, out: tempDir(), work: tempDir() }, context)
  } finally {
    Date.now = now
  }
}

test('a machine accepts the renewed signer with its old keyring, and after ten years with the new one', async () => {
  const keys = join(tempDir(), 'keys')
  const oldKeyring = join(tempDir(), 'keyring.pem')
  copyFileSync((await openOnDay(0, keys)).authorityFile, oldKeyring)
  const renewed = await openOnDay(3_500, keys)
  const bundle = join(tempDir(), 'release.raucb')
  await buildBundle(
    bundle,
    { compatible: 'test', version: '2', files: { data: randomBytes(8_192).toString('hex') } },
    renewed,
  )
  const verify = (day: number, keyring: string) =>
    runProcess(['rauc', 'info', '--keyring', keyring, bundle], { env: fakeClock(`+${day}d`).env, timeoutMs: 20_000 })
  assert.is((await verify(3_500, oldKeyring)).code, 0)
  assert.match((await verify(4_020, oldKeyring)).stderr, 'certificate has expired')
  assert.is((await verify(4_020, renewed.authorityFile)).code, 0)
})

test('with the CA key offline, a build warns and then fails, until the key is put back', async () => {
  const keys = join(tempDir(), 'keys')
  await openOnDay(0, keys)
  renameSync(join(keys, 'authority.key'), `${keys}.offline`)
  const notes: string[] = []
  await openOnDay(3_500, keys, notes)
  assert.match(notes.join(), /expires at .* put authority.key beside it/)
  assert.match(await openOnDay(3_700, keys).then(String, String), /expired at .* put authority.key beside it/)
  renameSync(`${keys}.offline`, join(keys, 'authority.key'))
  await openOnDay(3_700, keys)
})

test.run()
