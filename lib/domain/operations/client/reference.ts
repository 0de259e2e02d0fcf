/** Object references on the command line: `NAME` (a unit), `KIND/NAME` and `KIND/NAMESPACE/NAME`. */
import { checkUnitName } from '../../../../crds/unit/unit-name.ts'
import { discover, knownType, type ResourceType, resolveTypes, UNITS } from '../../../client/resources.ts'
import type { ApiSession } from './session.ts'

export interface Reference {
  readonly type: ResourceType
  /** Undefined exactly for cluster-scoped kinds. */
  readonly namespace: string | undefined
  readonly name: string
}

/** Resolves a reference to any kind. Uses discovery only for kinds that `knownType` lacks. Throws on bad input. */
export async function resolveReference(
  { api, signal }: Pick<ApiSession, 'api' | 'signal'>,
  word: string,
): Promise<Reference> {
  return parseReference(word, api.namespace) ?? withType(word, await discoverType({ api, signal }, word), api.namespace)
}

/** Returns undefined if the kind needs discovery. `namespace` is the default. Throws on bad input. */
export function parseReference(word: string, namespace: string): Reference | undefined {
  const parts = word.split('/')
  if (parts.length > 3 || parts.some((part) => part === '' || part === '.' || part === '..'))
    throw new Error(`"${word}" is not an object reference; use KIND/NAME, KIND/NAMESPACE/NAME or a unit name`)
  const type = parts.length === 1 ? UNITS : knownType(parts[0] ?? '')
  return type && withType(word, type, namespace)
}

/** `deployment/default/shop` or `unit/web.service`. */
export function formatReference({ type, namespace, name }: Reference): string {
  return [type.singular, namespace ?? [], name].flat().join('/')
}

/** Names the object in a sentence. Unlike a reference, the result may not be a valid argument. */
export function formatSubject({ wording }: ApiSession, reference: Reference): string {
  return wording?.name(reference) ?? formatReference(reference)
}

async function discoverType({ api, signal }: Pick<ApiSession, 'api' | 'signal'>, word: string): Promise<ResourceType> {
  const [kind = ''] = word.split('/')
  const [type, ...others] = resolveTypes(await discover(api, { signal }), kind)
  if (type === undefined || others.length > 0) throw new Error(`"${kind}" is more than one kind`)
  return type
}

export function withType(word: string, type: ResourceType, defaultNamespace: string): Reference {
  const parts = word.split('/')
  const name = parts.at(-1) ?? ''
  const given = parts.length === 3 ? parts[1] : undefined
  if (type.namespaced) return { type, namespace: given ?? defaultNamespace, name }
  if (given !== undefined) throw new Error(`"${word}": ${type.plural} have no namespace; use ${type.singular}/${name}`)
  // As in systemctl, `.service` is implied.
  const needsSuffix = type === UNITS && checkUnitName(name) !== undefined
  return { type, namespace: undefined, name: needsSuffix ? `${name}.service` : name }
}
