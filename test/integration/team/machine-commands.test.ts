// deadline: 90 s
/** The rows of the role table that need controllers and an agent. See `commands.test.ts`. */
import { suite } from 'uvu'
import { type Receiver, startReceiver } from '../../support/receiver.ts'
import { testRows } from '../../support/roles/control-plane.ts'
import { MACHINE_ROWS } from '../../support/roles/rows.ts'

const test = suite('roles and the commands for a machine')
let receiver: Receiver

test.before(async () => {
  receiver = await startReceiver()
})
testRows(test, MACHINE_ROWS, { machines: ['m1'], variables: () => ({ receiver: receiver.url }) })
test.after(() => receiver?.[Symbol.asyncDispose]())
test.run()
