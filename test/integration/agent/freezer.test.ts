/** Freezes a real process in each cgroup version that this host has. */
import { mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { findHierarchies } from '../../../bin/lab/cgroups.ts'
import { freeze, isFrozen } from '../../../node-agent/backups/freezer.ts'
import { startProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('the freezer of backups', { needs: ['lab'] })

test('a cgroup is thawed on request, and at the limit', async () => {
  const hierarchies = (await findHierarchies()).filter((one) => one.version === 2 || one.name === 'freezer')
  assert.ok(hierarchies.length > 0)
  const check = async ({ base, version }: (typeof hierarchies)[number]) => {
    const group = join(base, `flotilla-freezer-test-${process.pid}`)
    const file = join(group, version === 2 ? 'cgroup.freeze' : 'freezer.state')
    const writer = await startProcess(['sleep', '600'])
    const options = { files: [file], recordFile: join(tempDir(), 'frozen'), hasSystemd: false }
    mkdirSync(group)
    try {
      writeFileSync(join(group, 'cgroup.procs'), String(writer.pid))
      const thaw = await freeze({ ...options, limitMs: 60_000 })
      assert.equal([isFrozen(file), await thaw(), isFrozen(file)], [true, true, false])
      // The limit also bounds the wait for the frozen state, so it has to outlast a stall.
      const thawLate = await freeze({ ...options, limitMs: 3_000 })
      await until(() => !isFrozen(file), { what: 'the thaw at the limit' })
      assert.is(await thawLate(), false)
    } finally {
      await writer.crash()
      rmdirSync(group)
    }
  }
  await Promise.all(hierarchies.map(check))
})

test.run()
