// deadline: 900 s
/**
 * Cuts the power repeatedly at random points of an update. Every boot must run a complete release, and the update must
 * eventually succeed.
 */
import * as assert from 'uvu/assert'
import { seeded } from '../support/inputs/random.ts'
import { RAUC_HOST_REQUIREMENTS, type RaucHost, releases, startRaucHost } from '../support/lab/rauc-host.ts'
import { suiteOf } from '../support/requirements.ts'

const CUTS = 40
/** An update without its reboot takes about half of it. */
const LONGEST_MS = 500
const seed = Number(process.env.FLOTILLA_TEST_SEED ?? Date.now() % 1_000_000)
const silent = () => undefined
const { signal } = new AbortController()
const created = releases()
const test = suiteOf('power cuts in updates', { needs: RAUC_HOST_REQUIREMENTS })

/** Continues the update from the machine's current state, as an agent would. */
async function update(host: RaucHost, version: string): Promise<void> {
  const engine = host.engine()
  await engine.confirm(signal)
  if ((await engine.inspect(signal)).version === version) return
  await engine.stage(await host.give(await created.file(version), version), silent, signal)
  await engine.activate(3, signal)
}

test(`an update survives ${CUTS} power cuts (FLOTILLA_TEST_SEED=${seed})`, async () => {
  const random = seeded(seed)
  const host = await startRaucHost(await created.signer)
  try {
    let [runs, wanted] = ['1.0', 2]
    for (let cuts = 0; cuts < CUTS; cuts++) {
      const updating = update(host, `${wanted}.0`).catch(silent)
      await host.cut(random.below(LONGEST_MS))
      await updating
      const { version } = await host.engine().inspect(signal)
      assert.ok([runs, `${wanted}.0`].includes(version), `after cut ${cuts}: ${version}`)
      runs = version
      if (version === `${wanted}.0`) wanted += 1
    }
    assert.ok(wanted > 3, `some updates came through: ${wanted}`)
    await update(host, `${wanted}.0`)
    await host.cut()
    assert.is((await host.engine().inspect(signal)).version, `${wanted}.0`)
  } finally {
    await host.close()
  }
})

test.run()
