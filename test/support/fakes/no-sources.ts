/** Sources for which every read fails with the given reason. */
import type { Sources } from '../../../node-agent/units/render.ts'

export function noSources(why: string): Sources {
  return {
    configMapKey: () => ({ absent: 'unknown', why }),
    secretKey: () => ({ absent: 'unknown', why }),
  }
}
