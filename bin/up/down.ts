/** `flotilla down`: cleans up after an `up` that was killed. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { openUnitDriver } from '../../node-agent/units/open.ts'
import { createLog } from '../daemons/daemon.ts'
import { removeLeftovers } from '../lab/index.ts'
import { killOrphanedControllers } from './controllers.ts'
import { createProgress } from './progress.ts'
import { removeUnusedSlices } from './slices.ts'

export async function down(dataDir: string): Promise<void> {
  const progress = createProgress()
  if (!existsSync(dataDir)) {
    progress.print(`nothing to remove: ${dataDir} does not exist`)
    return
  }
  const removed = process.getuid?.() === 0 ? await removeLeftovers(dataDir) : []
  for (const what of removed) progress.print(`removed ${what}`)
  const controllers = killOrphanedControllers(dataDir)
  if (controllers > 0) progress.print('stopped the controllers')
  const units = await removeHereUnits(join(dataDir, 'here'))
  for (const name of units) progress.print(`stopped ${name}`)
  if (removed.length + controllers + units.length === 0) progress.print('nothing to remove')
}

/** Units started with `--here` outlive a killed `up`, and are stopped through their driver. */
async function removeHereUnits(dataDir: string): Promise<string[]> {
  if (!existsSync(dataDir)) return []
  const { driver } = await openUnitDriver({ kind: 'auto', dataDir, log: createLog('error', 'down') })
  const names = [...(await driver.installed()).keys()]
  await driver.close({ stopUnits: true })
  await removeUnusedSlices(driver)
  return names
}
