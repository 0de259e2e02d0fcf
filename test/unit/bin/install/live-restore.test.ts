import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { type DockerState, planLiveRestore } from '../../../../bin/install/live-restore/plan.ts'

const test = suite("turning on Docker's live-restore")
const DOCKER = { isResponding: true, hasLiveRestore: false, isInSwarm: false, commandLine: 'dockerd -H fd://' }

/** The new content, or else the action. */
function plan(state: Partial<DockerState>): string {
  const result = planLiveRestore({ ...DOCKER, file: 'daemon.json', content: '', ...state })
  return result.do === 'write' ? result.content : result.do
}

test('the file keeps its layout and its values', () => {
  for (const content of ['', '\n', '{ }']) assert.is(plan({ content }), '{\n  "live-restore": true\n}\n')
  assert.is(
    plan({ content: '\ufeff{\r\n\t"a": {"Hard": 9223372036854775807}\r\n}' }),
    '\ufeff{\r\n\t"live-restore": true,\r\n\t"a": {"Hard": 9223372036854775807}\r\n}',
  )
  assert.is(plan({ content: '{"a":1,"live-restore" : false}' }), '{"a":1,"live-restore" : true}')
})

test('both the file and the daemon must have the setting', () => {
  const content = '{"live-restore": true}'
  assert.is(plan({ content, hasLiveRestore: true }), 'nothing')
  assert.is(plan({ content }), content)
  assert.match(plan({ hasLiveRestore: true }), '"live-restore": true')
})

test('nothing is written that would keep Docker from starting', () => {
  assert.is(plan({ isInSwarm: true }), 'skip')
  assert.is(plan({ commandLine: 'dockerd --live-restore', hasLiveRestore: true }), 'nothing')
  assert.throws(() => plan({ commandLine: 'dockerd --live-restore=false' }), /remove that flag/)
  assert.throws(() => plan({ isResponding: false }), /systemctl start docker/)
  for (const content of ['{"a": 1,}', '// none\n{}', '[]']) assert.throws(() => plan({ content }), /not a JSON object/)
  assert.throws(() => plan({ content: '{"live-restore": "true"}' }), /without quotes/)
})

test.run()
