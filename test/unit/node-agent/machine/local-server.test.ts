import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { createOutageTracker, type ServerObservation } from '../../../../node-agent/machine/local-server.ts'

const test = suite("the agent's report about its host's server")
const STARTING = { lastError: '', service: { ActiveState: 'active', Result: 'success' } }
const STOPPED = { lastError: '', service: { ActiveState: 'inactive', Result: 'success' } }
const QUEUED = { lastError: '', service: { ActiveState: 'inactive', Job: '7' } }
const KILLED = { lastError: '', service: { ActiveState: 'activating', Result: 'signal', ExecMainStatus: '9' } }

/** The reason after each change of the report, with a minute between the polls. */
function listChanges(...polls: readonly (ServerObservation | undefined)[]): string[] {
  const track = createOutageTracker()
  const reports = polls.map((observed, index) => track(observed, index * 60_000))
  return reports.filter((report, index) => report !== reports[index - 1]).map((report) => report?.reason ?? 'none')
}

test('a boot, a restart and a single crash are not reported', () => {
  assert.equal(listChanges(QUEUED, QUEUED, STARTING, undefined, STOPPED, STARTING, undefined, KILLED, STARTING), [])
})

test('a crash loop is reported once, until the server serves', () => {
  const errors = [1, 2, 3, 4].map((index) => ({ ...STARTING, lastError: `tocommit(${index}) is out of range` }))
  assert.equal(listChanges(...errors, undefined), ['Failed', 'none'])
  assert.equal(listChanges(KILLED, STARTING, KILLED, STARTING, KILLED, undefined), ['Crashed', 'none'])
})

test('a different error replaces the report, also if systemctl cannot run', () => {
  const polls = ['a', 'a', 'b', 'b'].map((lastError) => ({ lastError, service: {} }))
  assert.equal(listChanges(...polls), ['Failed', 'Failed'])
})

test('a stopped service is reported until it starts', () => {
  assert.equal(listChanges(STOPPED, STOPPED, STARTING), ['Stopped', 'none'])
})

test.run()
