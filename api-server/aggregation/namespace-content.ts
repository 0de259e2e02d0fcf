/** Deletes the objects that extension servers hold in a terminating namespace. */
import * as z from 'zod'
import type { ExternalContent } from '../registry/namespaces.ts'
import type { ExtensionResource } from './availability.ts'
import type { Extension } from './extension.ts'

const List = z.object({ items: z.array(z.object({ metadata: z.object({ name: z.string() }) })).nullable() })
/** The objects that one pass deletes, per resource. */
const PAGE = 500

/** An unavailable API holds up the namespace only if it is known to have namespaced objects. Never rejects. */
export async function deleteContent(
  extensions: readonly Extension[],
  namespace: string,
  signal: AbortSignal,
): Promise<ExternalContent> {
  const remaining = new Map<string, number>()
  const failures: string[] = []
  const clear = async (extension: Extension): Promise<void> => {
    const { group, version, observed, lastResources } = extension
    const resources = lastResources.filter(isDeletable)
    try {
      if (observed === undefined || (resources.length > 0 && observed.resources === undefined))
        throw new Error('it is not available; repair or delete it')
      for (const { name } of resources) {
        const count = await deleteAll(extension, `/apis/${group}/${version}/namespaces/${namespace}/${name}`, signal)
        if (count > 0) remaining.set(`${name}.${group}`, count)
      }
    } catch (error) {
      failures.push(`APIService ${version}.${group}: ${(error as Error).message}`)
    }
  }
  await Promise.all(extensions.map(clear))
  return { remaining, failures }
}

function isDeletable({ name, namespaced, verbs }: ExtensionResource): boolean {
  return namespaced === true && !name.includes('/') && ['list', 'delete'].every((verb) => verbs?.includes(verb))
}

/** Returns how many objects there were. The next pass confirms that they are gone. */
async function deleteAll({ client }: Extension, path: string, signal: AbortSignal): Promise<number> {
  const items = List.parse(await client.ask('GET', `${path}?limit=${PAGE}`, signal)).items ?? []
  for (const { metadata } of items.slice(0, PAGE))
    await client.ask('DELETE', `${path}/${encodeURIComponent(metadata.name)}`, signal)
  return items.length
}
