/** Operators can see when each certificate of a host expires. */
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { newAuthority } from '../../../../../api-server/pki/authorities.ts'
import { openPki } from '../../../../../api-server/pki/files.ts'
import { certificateTable } from '../../../../../bin/cli/access/certificates.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite('certificates of a host')
const DAY_MS = 86_400_000

test('each certificate is listed with its subject and remaining lifetime', async () => {
  const dataDir = tempDir()
  const pki = await openPki(dataDir)
  await pki.adminCredentials()
  const directories = { dataDir, configDir: tempDir() }
  const lines = (await certificateTable(directories)).split('\n')
  assert.match(lines[0] ?? '', /^CERTIFICATE +FOR +LEFT +ENDS/)
  assert.match(lines[1] ?? '', new RegExp(`^${join(dataDir, 'pki/admin.crt')} +admin +364d +20`))
  assert.match(lines[2] ?? '', /ca\.crt +.* +(?:9y\S*|10y|\d{4}d) +20/)
  assert.match(await certificateTable(directories, Date.now() + 366 * DAY_MS), /admin +ended /)
})

test('both CAs are listed during a rotation', async () => {
  const dataDir = tempDir()
  const pki = await openPki(dataDir)
  await pki.applyRotationStep({ next: await newAuthority(Date.now()), signs: 'nothing', dropsOldCa: false })
  const lines = (await certificateTable({ dataDir, configDir: tempDir() })).match(/\S+ca\.crt +Flotilla CA \w+/g) ?? []
  assert.is(new Set(lines.map((line) => line.split(' ').at(-1))).size, 2)
})

test('a host without certificates gets a hint', async () => {
  const directories = { dataDir: tempDir(), configDir: tempDir() }
  const failure = await certificateTable(directories).catch((error: unknown) => String(error))
  assert.match(failure, /there are no certificates in .*: run this as root on a server or machine/)
})

test.run()
