/** Names of container images. */

/** The host in the names of generated builds. They are never pulled, and are collected once no workload needs them. */
export const BUILD_REGISTRY = 'flotilla.invalid'

const DOCKER_HUB_PREFIXES = ['docker.io/', 'index.docker.io/']
const OFFICIAL_PREFIX = 'library/'

/** The form that Docker prints: `docker.io/library/web` becomes `web:latest`. Does not validate. */
export function normalizeReference(reference: string): string {
  const hubPrefix = DOCKER_HUB_PREFIXES.find((prefix) => reference.startsWith(prefix)) ?? ''
  const path = reference.slice(hubPrefix.length)
  const isOfficial = path.startsWith(OFFICIAL_PREFIX) && !path.includes('/', OFFICIAL_PREFIX.length)
  const name = isOfficial ? path.slice(OFFICIAL_PREFIX.length) : path
  const hasTag = name.lastIndexOf(':') > name.lastIndexOf('/')
  return hasTag ? name : `${name}:latest`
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
