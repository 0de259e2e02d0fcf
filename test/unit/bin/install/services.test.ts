import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'

const test = suite('the sandboxes of the installed services')
const SERVICES = join(import.meta.dirname, '../../../../bin/install/files')

/** Each of these starts restic or etcd through setpriv, which calls capset even if it changes no capability. */
for (const name of ['server', 'controllers', 'agent'])
  test(`the system call filter of the ${name} allows setpriv`, () => {
    const lines = readFileSync(join(SERVICES, `flotilla-${name}.service`), 'utf8').split('\n')
    const filters = lines.filter((line) => line.startsWith('SystemCallFilter='))
    const decisive = filters.findLast((line) => /@privileged|capset/.test(line))
    assert.not.match(decisive ?? '', '=~')
  })

test.run()
