// extended, deadline: 300 s
/** The rows of the role table that copy data. See `commands.test.ts`. */
import { type Storage, startRestServer } from '../../support/backups/backup-repository.ts'
import { suiteOf } from '../../support/requirements.ts'
import { testRows } from '../../support/roles/control-plane.ts'
import { DATA_ROWS } from '../../support/roles/rows.ts'

const test = suiteOf('roles and the commands for data', { needs: ['root', 'restic', 'rclone', 'rsync'] })
let storage: Storage

test.before(async () => {
  storage = await startRestServer()
})
testRows(test, DATA_ROWS, { machines: ['m1', 'm2'], variables: () => ({ repository: storage.flags.join(' ') }) })
test.after(async () => storage?.[Symbol.asyncDispose]())
test.run()
