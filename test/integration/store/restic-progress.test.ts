// extended, deadline: 300 s
/** Whether a backup counts as stalled. strace slows the file system down, so that a small directory acts as a huge one. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { restic } from '../../../lib/domain/restic/run.ts'
import { startRestServer } from '../../support/backups/backup-repository.ts'
import { overlayPackages } from '../../support/lab/debian-packages.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'

overlayPackages({ name: 'strace', packages: ['strace'] })

const test = suiteOf("restic's progress", { needs: ['lab', 'dpkg', 'restic', 'rclone'] })
const { signal } = new AbortController()
const FILES = 100
const STALL_LIMIT_MS = 8_000
const STAT_CALLS = '%%stat'

/** With `-D`, restic keeps the process ID of the wrapper. */
function delayStat(delay: string, paths: readonly string[]): string[] {
  const filter = [`--trace=${STAT_CALLS}`, ...paths.map((path) => `--trace-path=${path}`)]
  return ['strace', '-D', '-f', '-o', '/dev/null', ...filter, `--inject=${STAT_CALLS}:delay_exit=${delay}`]
}

test('a backup that only finds unchanged files makes progress, and one that hangs at a file does not', async () => {
  await using storage = await startRestServer()
  const repository = { url: storage.url, credentials: { RESTIC_PASSWORD: 'the-password', ...storage.env } }
  const directory = tempDir()
  const paths = Array.from({ length: FILES }, (_, index) => join(directory, `file-${index}`))
  for (const path of paths) writeFileSync(path, 'unchanged')
  const backup = ['backup', '--json', directory]
  await restic(repository, ['init'], { signal })
  await restic(repository, backup, { signal })

  const options = { signal, stallLimitMs: STALL_LIMIT_MS }
  const output = await restic(repository, backup, { ...options, wrapper: delayStat('120ms', paths) })
  assert.match(output, `"files_unmodified":${FILES}`)

  const hanging = restic(repository, backup, { ...options, wrapper: delayStat('30s', paths.slice(-1)) })
  assert.match(await hanging.catch(String), 'no progress for 8 s')
})

test.run()
