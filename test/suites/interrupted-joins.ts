/** Kills a joining server at random moments, and then lets it finish its join, on other ports. */
import * as assert from 'uvu/assert'
import { joinArguments, joinServer, memberNotes } from '../support/etcd/managed-etcd.ts'
import { seeded } from '../support/inputs/random.ts'
import { startProcess } from '../support/processes/process.ts'
import { BUNDLE, flotilla, type Product } from '../support/processes/product.ts'
import { tempDir } from '../support/temp-dir.ts'
import { within } from '../support/within.ts'

export interface InterruptedJoins {
  readonly kills: number
  readonly seed: number
}

/** Approximate duration of a join on an idle host, mostly spent waiting until etcd allows a new member. */
const LONGEST_LIFE_MS = 1_600

/** Rejects unless the server ends up as exactly one voting member, with no partially added members. */
export async function interruptedJoins(first: Product, { kills, seed }: InterruptedJoins): Promise<void> {
  const dataDir = tempDir()
  const random = seeded(seed).next
  const lives = Array.from({ length: kills }, () => Math.round(random() * LONGEST_LIFE_MS))
  for (const lifeMs of lives) await liveFor(lifeMs, first.kubeconfig, dataDir)
  await using joined = await joinServer(first.kubeconfig, { dataDir })
  const { stdout } = await flotilla(['cluster', 'members', '-o', 'json'], joined)
  const members: { name: string; role: string }[] = JSON.parse(stdout)
  assert.equal(members.map(({ role }) => role).toSorted(), ['leader', 'member'], `killed after ${lives.join(', ')} ms`)
  const { name, phase } = memberNotes(dataDir)
  assert.is(phase, 'member')
  const { code, stderr } = await flotilla(['cluster', 'remove', name], first)
  assert.is(code, 0, stderr)
}

async function liveFor(lifeMs: number, kubeconfig: string, dataDir: string): Promise<void> {
  const flags = ['--listen', '127.0.0.1:0', '--legacy-listen', '127.0.0.1:0', '--data-dir', dataDir]
  const running = await startProcess([process.execPath, BUNDLE, ...joinArguments(kubeconfig), ...flags])
  // The delay is the fault being injected. An earlier exit is still detected.
  await within(lifeMs, running.exited, 'its end').catch(() => undefined)
  await running.crash()
}
