/** The client's checks of the source of an import. */
import { execFileSync } from 'node:child_process'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { detectFormat } from '../../../../../bin/cli/volumes/archives/detect-format.ts'
import { scanDirectory } from '../../../../../bin/cli/volumes/archives/scan-directory.ts'
import { errorMessage } from '../../../../../lib/util/errors.ts'
import { shell } from '../../../../support/backups/odd-files.ts'
import { startProcess } from '../../../../support/processes/process.ts'
import { tempDir } from '../../../../support/temp-dir.ts'

const test = suite('sources of an import')
const { signal } = new AbortController()

function detect(script: string): string {
  const output = execFileSync('sh', ['-c', script], { cwd: tempDir() })
  try {
    return detectFormat(output, 'the input').isGzipped ? 'gzip' : 'tar'
  } catch (error) {
    return errorMessage(error)
  }
}

for (const [script, outcome] of [
  ['tar -c .', /^tar$/],
  ['tar -c --format=v7 .', /^tar$/],
  ['tar -cz .', /^gzip$/],
  ['true', /is empty/],
  ['echo Permission denied', /truncated or not a tar archive/],
  ['seq 2000 | gzip', /is not a tar archive/],
  ['tar -c --files-from /dev/null', /has no files/],
  [String.raw`printf '\050\265\057\375'`, /"zstd -dc"/],
  [String.raw`printf '\037\213 is not followed by gzip data'`, /damaged gzip file/],
] as const)
  test(`the output of ${script} yields ${outcome}`, () => assert.match(detect(script), outcome))

test('a scan counts each name, and neither holes nor a hard link twice', async () => {
  const directory = tempDir()
  await shell(directory, String.raw`mkdir d; echo 123 >d/$'\xff'; ln d/* link; truncate -s 1G sparse; ln -s / root`)
  const { entries, bytes } = await scanDirectory(directory, false, signal)
  assert.equal({ entries, bytes }, { entries: 6, bytes: 4 })
})

test('a scan notices a write that keeps the size and the modification time', async () => {
  const directory = tempDir()
  await shell(directory, 'echo old >f; touch -d @1 f')
  const before = await scanDirectory(directory, false, signal)
  assert.is((await scanDirectory(directory, false, signal)).fingerprint, before.fingerprint)
  await shell(
    directory,
    'old=$(stat -c %.9Z f); while [ $(stat -c %.9Z f) = $old ]; do echo new >f; touch -d @1 f; done',
  )
  const after = await scanDirectory(directory, false, signal)
  assert.is.not(after.fingerprint, before.fingerprint)
  assert.is(after.lastChangedPath, `${directory}/f`)
})

test('a scan refuses a locked file and the marker of a running database, unless they are allowed', async () => {
  const directory = tempDir()
  const scan = (allowLive: boolean) => scanDirectory(directory, allowLive, signal).then(() => 'accepted', errorMessage)
  {
    await using holder = await startProcess(['flock', '--no-fork', 'db', 'sh', '-c', 'echo locked; exec sleep 600'], {
      cwd: directory,
    })
    await holder.waitForLine(/locked/)
    assert.match(await scan(false), /a program has locked ".*\/db"/)
  }
  assert.is(await scan(false), 'accepted')
  await shell(directory, 'mkdir 15; touch 15/postmaster.pid')
  assert.match(await scan(false), /15\/postmaster.pid" shows that PostgreSQL is running/)
  assert.is(await scan(true), 'accepted')
})

test.run()
