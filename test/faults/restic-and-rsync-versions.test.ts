// deadline: 3000 s
/**
 * The tests that depend on the behavior of restic or rsync, with Debian 13's restic and the rsync of Debian 12's
 * main archive.
 */
import * as assert from 'uvu/assert'
import { overlayPackages } from '../support/lab/debian-packages.ts'
import { expectTestsToPass } from '../support/processes/nested-run.ts'
import { runProcess } from '../support/processes/process.ts'
import { suiteOf } from '../support/requirements.ts'
import { DATA_REQUIREMENTS } from './data/lab.ts'

overlayPackages(
  { name: 'restic-trixie', suite: 'trixie', packages: ['restic'] },
  { name: 'rsync-bookworm', suite: 'bookworm', packages: ['rsync/bookworm'] },
)

const FILES = [
  'test/faults/data/capture.test.ts', // interrupted backups, and dumps through stdin
  'test/faults/data/download.test.ts', // sparse files, attributes, damage and retries
  'test/faults/data/moves.test.ts', // the correctness of rsync's copies
  'test/faults/data/recovery.test.ts', // keys and read-only repositories
  'test/faults/data/restores.test.ts', // snapshot IDs, dumps and missing directories
  'test/faults/data/retention.test.ts', // forget, and append-only storage
  'test/faults/data/staging.test.ts', // restic's detection of changed files
  'test/faults/data/transfers.test.ts', // rsync's errors on a full disk
  'test/faults/data/verification.test.ts', // check and repair
  'test/integration/cli/volume-backups.test.ts', // restic's errors for bad settings and removed locks
] as const

const test = suiteOf('restic 0.18 and rsync 3.2.7', { needs: [...DATA_REQUIREMENTS, 'dpkg'] })

test.before(async () => {
  assert.match((await runProcess(['restic', 'version'])).stdout, 'restic 0.18')
  assert.match((await runProcess(['rsync', '--version'])).stdout, 'version 3.2.7')
})

for (const file of FILES) test(`${file} passes`, () => expectTestsToPass(file))

test.run()
