/** URLs of the views. */

/** `hrefOf('units', 'web@1.service')`, `hrefOf('units', { state: 'failed' })` */
export function hrefOf(...parts: readonly (string | Readonly<Record<string, string>>)[]): string {
  const path = parts.filter((part) => typeof part === 'string').map(encodeURIComponent)
  const query = new URLSearchParams(Object.assign({}, ...parts.filter((part) => typeof part !== 'string')))
  return `/${path.join('/')}${query.size > 0 ? `?${query}` : ''}`
}

/** Keyed by `units.flotilla.dev`, or `pods` for the core group. */
const VIEWS: Readonly<Record<string, string>> = {
  'units.flotilla.dev': 'units',
  'machines.flotilla.dev': 'machines',
  'updatepolicies.flotilla.dev': 'updates',
  pods: 'pods',
  services: 'network',
}

export interface Named {
  readonly metadata: { readonly name: string; readonly namespace?: string | undefined }
}

/** Kinds without their own view open in the editor. */
export function hrefOfObject({ plural, group }: KindName, { metadata }: Named): string {
  const { name, namespace } = metadata
  const names = namespace ? [namespace, name] : [name]
  const kind = kindWord({ plural, group })
  const view = VIEWS[kind]
  return view ? hrefOf(view, ...names) : hrefOf('edit', kind, ...names)
}

interface KindName {
  readonly plural: string
  /** '' is the core group. */
  readonly group: string
}

export function kindWord({ plural, group }: KindName): string {
  return group === '' ? plural : `${plural}.${group}`
}
