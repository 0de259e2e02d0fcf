// deadline: 900 s
/** The long form of test/integration/store/linearizable.test.ts. */
import { embeddedRun, etcdRun } from '../suites/linearizable.ts'
import { NAMESPACE_REQUIREMENTS } from '../support/lab/own-namespaces.ts'
import { suiteOf } from '../support/requirements.ts'

const OPERATIONS = 20_000
const KILLS = 20

const alone = suiteOf('the API is linearizable: one server', { needs: [] })

alone(`the store stays linearizable through ${KILLS} kills and ${OPERATIONS} operations`, async () => {
  console.log(await embeddedRun(OPERATIONS, KILLS))
})

alone.run()

const shared = suiteOf('the API is linearizable: two servers over three etcd members', {
  needs: ['etcd', ...NAMESPACE_REQUIREMENTS],
})

shared(`${OPERATIONS} operations stay linearizable through crashes, pauses and partitions`, async () => {
  const faults = ['kill', 'pause', 'part', 'isolate', 'kill-server', 'pause-server'] as const
  const { text } = await etcdRun({ operations: OPERATIONS, rounds: 8, faults, timeoutMs: 800_000 })
  console.log(text)
})

shared.run()
