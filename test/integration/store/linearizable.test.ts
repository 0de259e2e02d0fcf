// deadline: 120 s
/** The API stays linearizable while servers are killed and partitioned. The long form is in test/faults. */
import { embeddedRun, etcdRun } from '../../suites/linearizable.ts'
import { moveToOwnNetwork, NAMESPACE_REQUIREMENTS } from '../../support/lab/own-namespaces.ts'
import { suiteOf } from '../../support/requirements.ts'

// No other test can take the port of a server that is restarting.
moveToOwnNetwork()

const alone = suiteOf('the API is linearizable: one server', { needs: [] })

alone('kill -9 causes no lost write, no stale read, and no missed or repeated watch event', async () => {
  console.log(await embeddedRun(1_200, 2))
})

alone.run()

const shared = suiteOf('the API is linearizable: two servers over three etcd members', {
  needs: ['etcd', ...NAMESPACE_REQUIREMENTS],
})

shared('stays linearizable through a leader crash, an isolated leader and a server crash', async () => {
  const faults = ['kill', 'part', 'kill-server'] as const
  const { text } = await etcdRun({ operations: 800, rounds: 1, faults, timeoutMs: 90_000 })
  console.log(text)
})

shared.run()
