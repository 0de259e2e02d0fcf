/** Decides which users are exempt from the rules that keep namespaces apart. */
import { Unit } from '../../crds/index.ts'
import type { Author } from '../../crds/kind/kind.ts'
import type { PluginContext } from './dynamic/context.ts'

const CREATE_UNITS = { verb: 'create', group: Unit.group, resource: Unit.plural }

/** A user who may create Units is root on the machines, and can already open any port and read any image. */
export function hasRootAccess(author: Author | undefined, authorizer: PluginContext['authorizer']): boolean {
  if (author === undefined) return false
  const decision = authorizer.decide(author, CREATE_UNITS)
  return decision.allowed && decision.condition === undefined
}
