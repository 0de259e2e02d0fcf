// deadline: 3000 s
/** The tests in `data`, unchanged, with Debian 13's restic and the rsync of Debian 12's main archive on all machines. */
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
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

const test = suiteOf('restic 0.18 and rsync 3.2.7', { needs: [...DATA_REQUIREMENTS, 'dpkg'] })

test.before(async () => {
  assert.match((await runProcess(['restic', 'version'])).stdout, 'restic 0.18')
  assert.match((await runProcess(['rsync', '--version'])).stdout, 'version 3.2.7')
})

for (const file of readdirSync(join(import.meta.dirname, 'data')).filter((name) => name.endsWith('.test.ts')))
  test(`${file} passes`, () => expectTestsToPass(`test/faults/data/${file}`))

test.run()
