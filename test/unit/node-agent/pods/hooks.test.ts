import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import type { Pod } from '../../../../crds/kubernetes/index.ts'
import { createHooks } from '../../../../node-agent/pods/hooks.ts'

const test = suite('hooks of containers')

test('the start is reported before the postStart hook finishes', async () => {
  const reported: string[] = []
  const run = async () => {
    reported.push('hook')
    return { exitCode: 0, output: '' }
  }
  const onStarted = () => void reported.push('started')
  const hooks = createHooks({ engine: { run, stop: async () => {} }, onStarted, signal: new AbortController().signal })
  const lifecycle = { postStart: { exec: { command: ['true'] } } }
  await hooks.postStart({} as Pod, { id: 'c1', container: { name: 'c', lifecycle }, address: '' })
  assert.equal(reported, ['started', 'hook'])
})

test.run()
