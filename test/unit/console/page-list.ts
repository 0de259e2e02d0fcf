/** Builds a console list from rows as the API's Table would provide them. */
import { LISTS, type ListName } from '../../../bin/console/page/data/lists.ts'
import { type Row, Rows } from '../../../bin/console/page/data/rows.ts'
import type { Source } from '../../../bin/console/page/machines/machine-summary.ts'

/** Cells by column name. */
export type Cells = Readonly<Record<string, unknown>>

export function buildListSource(name: ListName, cells: readonly Cells[]): Source {
  const cell = (row: Row, column: string) => (row.cells[0] as Cells)[column]
  const rows = new Rows(LISTS[name].groupings.map((groupOf) => (row) => groupOf((column) => cell(row, column), row)))
  for (const each of cells) rows.set({ key: String(each.Name), cells: [each], atMs: 0 })
  return { rows, cell }
}
