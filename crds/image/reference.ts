/** Names of container images. */

/** The host in the names of Compose builds and of the other images of a namespace. They are never pulled. */
export const BUILD_REGISTRY = 'flotilla.invalid'

const DOCKER_HUB_PREFIXES = ['docker.io/', 'index.docker.io/']
const OFFICIAL_PREFIX = 'library/'
const MAX_REPOSITORY_LENGTH = 255

/** The form that Docker prints: `docker.io/library/web` becomes `web:latest`. Does not validate. */
export function normalizeReference(reference: string): string {
  const hubPrefix = DOCKER_HUB_PREFIXES.find((prefix) => reference.startsWith(prefix)) ?? ''
  const path = reference.slice(hubPrefix.length)
  const isOfficial = path.startsWith(OFFICIAL_PREFIX) && !path.includes('/', OFFICIAL_PREFIX.length)
  const name = isOfficial ? path.slice(OFFICIAL_PREFIX.length) : path
  const hasTag = name.lastIndexOf(':') > name.lastIndexOf('/')
  return hasTag ? name : `${name}:latest`
}

/** The form that containerd stores: `web` becomes `docker.io/library/web:latest`. */
export function qualifyReference(name: string): string {
  const reference = normalizeReference(name)
  if (!reference.includes('/')) return `docker.io/${OFFICIAL_PREFIX}${reference}`
  const [first = ''] = reference.split('/')
  const isHost = first === 'localhost' || /[.:A-Z]/.test(first)
  return isHost ? reference : `docker.io/${reference}`
}

/** Takes a normalized reference. */
export function splitReference(reference: string): { readonly repository: string; readonly tag: string } {
  const colon = reference.lastIndexOf(':')
  return { repository: reference.slice(0, colon), tag: reference.slice(colon + 1) }
}

/** Whether the text is a normalized name with a tag and without a digest, as a loaded image has. */
export function isTaggedReference(reference: string): boolean {
  return /^[A-Za-z0-9[][\w.:/[\]-]{0,383}$/.test(reference) && normalizeReference(reference) === reference
}

export function isGeneratedBuild(reference: string): boolean {
  return reference.startsWith(`${BUILD_REGISTRY}/`)
}

/** The twelve digits that `docker images` prints. */
export function shortImageId(id: string): string {
  return id.replace('sha256:', '').slice(0, 12)
}

/** Whether `flotilla apply` chose the name, and can build the image again. Its tags end with a fingerprint. */
export function isComposeBuild(image: {
  readonly reference: string
  readonly namespace?: string | undefined
}): boolean {
  const { reference, namespace } = image
  return namespace === undefined ? isGeneratedBuild(reference) : /[:-][0-9a-f]{16}$/.test(reference)
}

export function isNamespaceReference(namespace: string, reference: string): boolean {
  return reference.startsWith(`${BUILD_REGISTRY}/${namespace}/`)
}

/** The name under which a namespace loads an image: `web` becomes `flotilla.invalid/shop/web:latest`. */
export function toNamespaceReference(namespace: string, name: string): string {
  const reference = normalizeReference(name)
  if (isNamespaceReference(namespace, reference)) return reference
  const { repository, tag } = splitReference(reference)
  // A registry's host becomes part of the path, which has neither ports nor capitals.
  return `${BUILD_REGISTRY}/${namespace}/${repository.toLowerCase().replace(':', '-')}:${tag}`
}

/** Whether Docker accepts a result of `toNamespaceReference`. */
export function isValidNamespaceReference(reference: string): boolean {
  const { repository, tag } = splitReference(reference)
  if (repository.length > MAX_REPOSITORY_LENGTH || !/^\w[\w.-]{0,127}$/.test(tag)) return false
  return repository.split(/__|-+|[._/]/).every((word) => /^[a-z0-9]+$/.test(word))
}
