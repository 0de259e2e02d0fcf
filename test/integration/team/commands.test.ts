// deadline: 120 s
/** Under each built-in role, a command has the administrator's result, or names a permission and writes nothing. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { FLEET_ACTIONS, NAMESPACED_ACTIONS } from '../../support/commands/classes.ts'
import { testRows } from '../../support/roles/control-plane.ts'
import { COMPOSE_ROWS, DATA_ROWS, HOST_ROWS, MACHINE_ROWS, OBJECT_ROWS, WITHOUT_ROW } from '../../support/roles/rows.ts'

const test = suite('roles and the commands for objects')

test('every command that writes has a row, or a reason to have none', () => {
  const rows = [...OBJECT_ROWS, ...MACHINE_ROWS, ...COMPOSE_ROWS, ...DATA_ROWS, ...HOST_ROWS]
  const hasRow = (name: string) => rows.some(({ command }) => `${command} `.startsWith(`${name} `))
  const withoutRow = [...NAMESPACED_ACTIONS, ...FLEET_ACTIONS].filter((name) => !hasRow(name))
  assert.equal(withoutRow.sort(), Object.values(WITHOUT_ROW).flat().sort())
})
testRows(test, OBJECT_ROWS, {})
test.run()
