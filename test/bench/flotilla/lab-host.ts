/** Makes the measured build and the benchmark's Node.js available on a lab host. */

import { join } from 'node:path'
import type { Bind } from '../../../bin/lab/index.ts'
import { listNodeBinds } from '../../support/lab/node-binds.ts'
import { bundle } from './bundle.ts'

const PRODUCT = '/opt/flotilla'
const NODE = '/opt/node/bin/node'

/** The shell command that runs `flotilla` on a host with `listProgramBinds()`. */
export const FLOTILLA_ON_HOST = `${NODE} ${PRODUCT}/dist/flotilla.js`

export function listProgramBinds(): Bind[] {
  return [{ source: join(bundle(), '../..'), target: PRODUCT }, ...listNodeBinds(NODE)]
}
