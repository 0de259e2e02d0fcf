/** Makes the measured build and the benchmark's Node.js available on a lab host. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Bind } from '../../../bin/lab/index.ts'
import { bundle } from './bundle.ts'

const PRODUCT = '/opt/flotilla'
const NODE = '/opt/node/bin/node'

/** The shell command that runs `flotilla` on a host with `listProgramBinds()`. */
export const FLOTILLA_ON_HOST = `${NODE} ${PRODUCT}/dist/flotilla.js`

export function listProgramBinds(): Bind[] {
  const binds = [
    { source: join(bundle(), '../..'), target: PRODUCT },
    { source: process.execPath, target: NODE },
  ]
  // A conda-forge build of Node.js has private libraries.
  const libraries = join(process.execPath, '../../lib')
  if (existsSync(join(libraries, `libnode.so.${process.versions.modules}`)))
    binds.push({ source: libraries, target: join(NODE, '../../lib') })
  return binds
}
