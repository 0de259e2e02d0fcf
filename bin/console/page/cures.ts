/** What the scheduler says would place a unit, as an action where it is something to do to a machine. */
import type { Action } from './components/actions.tsx'
import { label, uncordon } from './machine-actions.ts'

export function cureOf(fix: string): Action | undefined {
  const [, cordoned] = /^kubectl uncordon (\S+)$/.exec(fix) ?? []
  if (cordoned !== undefined) return uncordon(cordoned)
  const [, name, pairs = ''] =
    /^kubectl label --overwrite machine (\S+) ([^\s=]+=\S+(?: [^\s=]+=\S+)*)$/.exec(fix) ?? []
  if (name === undefined) return undefined
  return label(name, Object.fromEntries(pairs.split(' ').map((pair) => pair.split('='))))
}
