// deadline: 300 s
/** Kills a joining server repeatedly, at points spread over the whole join. */
import { interruptedJoins } from '../suites/interrupted-joins.ts'
import { startFirst } from '../support/etcd/managed-etcd.ts'
import { suiteOf } from '../support/requirements.ts'

const SEEDS = [1, 2, 3, 4, 5, 6, 8, 9]
const test = suiteOf('managed etcd: interrupted joins', { needs: ['etcd'] })

for (const seed of SEEDS)
  test(`a server join completes after being killed six times (seed ${seed})`, async () => {
    await using first = await startFirst()
    await interruptedJoins(first, { kills: 6, seed })
  })

test.run()
