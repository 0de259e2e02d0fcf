/** `flotilla apply` of a Compose project: its time beside Compose's, the cost of no change, and its memory. */
import { COMPOSE_FLEET_REQUIREMENTS } from '../support/compose/compose-fleet.ts'
import { requirement } from '../support/requirements.ts'
import { openBenchContext, startBenchDocker } from './compose/context.ts'
import { measureMemory } from './compose/memory.ts'
import { installImage, measureStartup } from './compose/startup.ts'
import { INSTALLED_FLAGS } from './flotilla/bundle.ts'
import { startBenchFleet } from './flotilla/running.ts'
import type { Benchmark } from './harness/figure.ts'
import { rounds } from './harness/rounds.ts'

const SIZES_MIB = [128, 768] as const
const QUICK_SIZES_MIB = [2, 8] as const

export const compose: Benchmark = {
  name: 'compose',
  asks: 'ten services until they are up, beside Compose; an unchanged project; memory for images and imports',
  lacking: () => COMPOSE_FLEET_REQUIREMENTS.map(requirement).find((reason) => reason !== undefined),
  async run({ quick, report }) {
    await using user = await startBenchDocker()
    await using fleet = await startBenchFleet(['up', '--machines', '2', ...INSTALLED_FLAGS])
    await using context = await openBenchContext(fleet, user)
    await installImage(context)
    // The first pods on a machine also create its network.
    const startup = await rounds(quick ? 1 : 3, quick ? 0 : 1, (collect, round) => {
      report(`round ${round + 1}: ten services`)
      return measureStartup(context, collect, round)
    })
    report('images and imports')
    const memory = await rounds(1, 0, (collect) => measureMemory(context, collect, quick ? QUICK_SIZES_MIB : SIZES_MIB))
    const notes = [
      'Flotilla skips the 6 s for which --wait watches new containers, which Compose lacks',
      'each round is a new project, for which Flotilla sends the small image',
      'a warm-up round creates the pod network, so the first apply to a new fleet takes longer than this',
      'Compose runs on one Docker, and Flotilla on two machines; all share the cores of this host',
      'writes are the requests in the audit log, without dry runs; bytes are those of TLS, to the server',
      'memory is the peak resident size of the process, and for agents the larger of the two; it omits Docker and tar',
    ]
    return { figures: [...startup, ...memory], notes }
  },
}
