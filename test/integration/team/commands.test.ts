// deadline: 120 s
/** Under each built-in role, a command has the administrator's result, or names a permission and writes nothing. */
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ACTIONS } from '../../support/commands/classes.ts'
import { testRows } from '../../support/roles/control-plane.ts'
import {
  COMPOSE,
  COMPOSE_ROWS,
  CONTAINER_ROWS,
  DATA_ROWS,
  HOST_ROWS,
  MACHINE_ROWS,
  OBJECT_ROWS,
  WITHOUT_ROW,
} from '../../support/roles/rows.ts'

const test = suite('roles and the commands for objects')

test('every command that writes has a row, or a reason to have none', () => {
  const rows = [...OBJECT_ROWS, ...MACHINE_ROWS, ...COMPOSE_ROWS, ...CONTAINER_ROWS, ...DATA_ROWS, ...HOST_ROWS]
  const lines = rows.map(({ command }) => `${command.replace(COMPOSE, 'compose')} `)
  const hasRow = (name: string) => lines.some((line) => line.startsWith(`${name} `))
  const withoutRow = ACTIONS.filter((name) => !hasRow(name))
  assert.equal(withoutRow.sort(), Object.values(WITHOUT_ROW).flat().sort())
})
testRows(test, OBJECT_ROWS, {})
test.run()
