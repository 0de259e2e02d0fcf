import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createRedundancyNotice } from '../../../../api-server/diagnosis/redundancy-notice.ts'

const test = suite('the notice about machines that the fleet cannot lose')

/** A result is reused for a long time with many workloads, and not at all without any. */
function createFleet(workloads: number) {
  const fleet = { ready: ['m1', 'm2', 'm3'], simulate: async (): Promise<string[]> => fleet.ready }
  const findNotices = createRedundancyNotice(
    {
      countWorkloads: () => workloads,
      listReadyMachines: () => fleet.ready,
      findCriticalMachines: () => fleet.simulate(),
    },
    1,
  )
  return { fleet, read: async () => (await findNotices()).map(({ message }) => message).join() }
}

test('a cached notice is reused only while the machines are the same', async () => {
  const { fleet, read } = createFleet(5_000)
  assert.match(await read(), 'cannot lose any one of m1, m2, m3 without')
  fleet.simulate = async () => []
  assert.match(await read(), 'cannot lose any one of m1, m2, m3 without')
  fleet.ready = ['m2', 'm3', 'm4']
  assert.is(await read(), '')
})

test('a slow simulation does not bring back a notice about a removed machine', async () => {
  const { fleet, read } = createFleet(0)
  await read()
  let finish = (_: string[]): void => {}
  fleet.simulate = () =>
    new Promise((resolve) => {
      finish = resolve
    })
  fleet.ready = ['m2', 'm3']
  // The notice's own timer does not keep the process alive.
  const keepAlive = setInterval(() => {}, 1_000)
  assert.is(await read().finally(() => clearInterval(keepAlive)), '')
  finish(['m2'])
  assert.match(await read(), 'cannot lose m2 without')
})

test('a machine that is removed during the simulation is not named', async () => {
  const { fleet, read } = createFleet(0)
  fleet.simulate = async () => {
    fleet.ready = ['m2', 'm3']
    return ['m1']
  }
  assert.is(await read(), '')
})

test.run()
