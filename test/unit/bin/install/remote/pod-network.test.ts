import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { findNetworkFault } from '../../../../../bin/install/remote/pod-network.ts'
import type { Machine } from '../../../../../crds/index.ts'
import { reporting } from '../../../../support/network-conditions.ts'
import { machine } from '../../../../support/objects.ts'

const test = suite('the pod network of an added machine')

const ADDED = machine('m2')
const MEMBER = reporting(machine('m1'), 'InNetwork')

/** The added machine goes through `states`, and stays in the last. */
function check(other: Machine, ...states: readonly Machine[]): Promise<string | undefined> {
  let calls = 0
  const flotilla = async () => JSON.stringify({ items: [other, states[calls++] ?? states.at(-1)] })
  return findNetworkFault(flotilla, 'm2', new AbortController().signal, 0)
}

test('there is no fault without a pod network, or once a peer has answered', async () => {
  assert.is(await check(machine('m1'), ADDED), undefined)
  assert.is(await check(MEMBER, ADDED, reporting(ADDED, 'InNetwork')), undefined)
})

test('a machine that passes only its local checks is not reported as ready', async () => {
  const probing = reporting(ADDED, 'Probing')
  assert.match((await check(MEMBER, probing, reporting(ADDED, 'PeersUnreachable'))) ?? '', 'needs WireGuard')
  assert.match((await check(MEMBER, probing)) ?? '', 'no result yet')
})

test.run()
