/** The namespace that lists show. It is in the URL, so that links can be shared, and is remembered between views. */
import { effect, signal } from '@preact/signals'
import type { ResourceType } from '../../../../lib/client/resources.ts'
import { currentRoute, setQueryParams } from '../router.ts'
import { isForbidden } from './permissions.ts'
import { session } from './session.ts'
import { userContext } from './user-context.ts'

const STORAGE_KEY = 'flotilla-namespace'

/** '' if the user has not selected one. */
const selected = signal(sessionStorage.getItem(STORAGE_KEY) ?? '')

effect(() => {
  const inUrl = currentRoute.value.query.get('namespace')
  if (inUrl !== null) selected.value = inUrl
})
effect(() => sessionStorage.setItem(STORAGE_KEY, selected.value))

export function selectNamespace(namespace: string): void {
  setQueryParams({ namespace })
  selected.value = namespace
}

/** The selected namespace; undefined for all. */
export function selectedNamespace(): string | undefined {
  return selected.value || undefined
}

/** The namespace in which to list a kind: the selected one, or the user's own if they may not list all. */
export function namespaceFor(type: Pick<ResourceType, 'group' | 'plural' | 'namespaced'>): string | undefined {
  if (!type.namespaced) return undefined
  const isConfined = isForbidden({ verb: 'list', group: type.group, resource: type.plural })
  return selectedNamespace() ?? (isConfined ? homeNamespace() : undefined)
}

/** For views of the whole fleet, which ignore the selection unless the user may not list pods in all namespaces. */
export function confinedNamespace(): string | undefined {
  if (!isForbidden({ verb: 'list', group: '', resource: 'pods' })) return undefined
  return selectedNamespace() ?? homeNamespace()
}

/** False while the permissions are loading. */
export function isListForbidden(type: Pick<ResourceType, 'group' | 'plural' | 'namespaced'>): boolean {
  return isForbidden({ verb: 'list', group: type.group, resource: type.plural, namespace: namespaceFor(type) })
}

function homeNamespace(): string {
  const { user, namespace } = session.value ?? {}
  const preferred = namespace ?? /^system:serviceaccount:([^:]+):/.exec(user ?? '')?.[1] ?? 'default'
  const own = userContext.value?.namespaces ?? []
  return own.includes(preferred) ? preferred : (own[0] ?? preferred)
}
