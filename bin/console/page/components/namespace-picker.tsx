/** Selects the namespace of a list. Users who may not list namespaces type its name, or choose one of their own. */
import { selectNamespace } from '../data/namespace.ts'
import { useObjects } from '../data/objects.ts'
import { isForbidden } from '../data/permissions.ts'
import { userContext } from '../data/user-context.ts'

/** `namespace` is the one that the view shows; undefined for all. */
export function NamespacePicker({ namespace = '' }: { readonly namespace: string | undefined }) {
  const isTyped = isForbidden({ verb: 'list', group: '', resource: 'namespaces' })
  const { items = [] } = useObjects(isTyped ? undefined : '/api/v1/namespaces')
  if (isTyped)
    return (
      <label class="field">
        Namespace
        <input
          key={namespace}
          size={12}
          list="own-namespaces"
          defaultValue={namespace}
          onChange={({ currentTarget }) => selectNamespace(currentTarget.value.trim())}
        />
        <datalist id="own-namespaces">
          {userContext.value?.namespaces.map((name) => (
            <option key={name} value={name} />
          ))}
        </datalist>
      </label>
    )
  const names = new Set(['', ...items.map(({ metadata }) => metadata.name), namespace])
  return (
    <select
      aria-label="Namespace"
      value={namespace}
      onChange={({ currentTarget }) => selectNamespace(currentTarget.value)}
    >
      {[...names].map((name) => (
        <option key={name} value={name}>
          {name || 'All namespaces'}
        </option>
      ))}
    </select>
  )
}
