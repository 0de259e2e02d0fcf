import { isApiError } from '../../../lib/client/api-error.ts'
import { type ResourceType, UNITS } from '../../../lib/client/resources.ts'
import { readObject } from '../../../lib/domain/operations/client/objects.ts'
import { withType } from '../../../lib/domain/operations/client/reference.ts'
import { joinKind, startsWithKind } from './reference-arguments.ts'
import type { Session } from './session.ts'

/**
 * Converts `KIND NAME…` to `KIND/NAME…` where the words could also be bare names of `bareType`. They stay bare names if
 * an object is named like the kind, unless `--namespace` rules that out.
 */
export async function resolveKindWord(
  { api, signal }: Pick<Session, 'api' | 'signal'>,
  words: readonly string[],
  { namespace }: { readonly namespace?: string },
  bareType: ResourceType = UNITS,
): Promise<readonly string[]> {
  if (!startsWithKind(words)) return words
  if (namespace) return joinKind(words)
  const { name } = withType(words[0] ?? '', bareType, api.namespace)
  try {
    await readObject(api, bareType, name, { signal })
    return words
  } catch (error) {
    // A user who is limited to a namespace may read neither units nor machines.
    if (!isApiError(error, 403, 404)) throw error
    return joinKind(words)
  }
}
