/**
 * Stores a fleet's servers in a kubeconfig: one cluster and one context for each, beside the main ones. An extension
 * marks the clusters of the fleet, so users may rename them. Other entries and comments are preserved.
 */
import { createHash } from 'node:crypto'
import { type Document, parseDocument, visit } from 'yaml'
import { KUBECONFIG_EXTENSION } from '../../crds/keys/server.ts'
import { sameJson } from '../encoding/same-json.ts'
import type { FleetServer, FleetServers } from './client-config.ts'
import { SERVER_NAME } from './server-addresses.ts'

interface Marker {
  readonly fleetID: string
  /** Reveals that the user has changed the address. It is a hash so that a search and replace cannot update it. */
  readonly addressHash: string
  /** Absent from the main cluster. */
  readonly member?: FleetServer | undefined
}

interface ClusterFields extends Readonly<Record<string, unknown>> {
  readonly server: string
  readonly extensions?: readonly { readonly name: string; readonly extension: unknown }[]
}

interface Cluster {
  readonly name: string
  readonly fields: ClusterFields
  readonly marker: Marker | undefined
}

interface Context {
  readonly name: string
  readonly cluster: string
  readonly user: string
  readonly namespace?: string | undefined
}

export interface ServerUpdate {
  readonly fleet: FleetServers
  /** Defaults to the file's current context. */
  readonly context?: Context
  /** The address that has answered. It replaces the main address if that belongs to another server. */
  readonly workingUrl?: string
  /** The addresses at which this host reaches servers, by their advertised URLs. */
  readonly aliases?: ReadonlyMap<string, string>
  /** The names of clusters and contexts that the other files of $KUBECONFIG define or refer to. */
  readonly externalNames?: ReadonlySet<string>
}

export interface SavedServers {
  readonly fleetID: string
  readonly urls: readonly string[]
}

/** The settings that the servers' clusters take from the current one. */
const SHARED_FIELDS = ['certificate-authority', 'certificate-authority-data', 'proxy-url']

/** Undefined if the cluster's address was edited since its last use, because it may now lead to a restored copy. */
export function readSavedServers(text: string, clusterName: string): SavedServers | undefined {
  // Avoids loading the YAML parser.
  if (!text.includes(KUBECONFIG_EXTENSION)) return undefined
  const clusters = listClusters(parseDocument(text))
  const current = clusters.find(({ name }) => name === clusterName)
  if (current?.marker === undefined || isEdited(current)) return undefined
  const { fleetID } = current.marker
  const members = clusters.filter((cluster) => isMember(cluster, fleetID))
  return { fleetID, urls: members.flatMap(listAddresses) }
}

/** Pure. Returns `text` itself if it is current, or cannot be edited safely. */
export function withServerContexts(text: string, update: ServerUpdate): string {
  const document = parseDocument(text)
  if (document.errors.length > 0 || hasAliases(document)) return text
  const context = update.context ?? listContexts(document).find(({ name }) => name === document.get('current-context'))
  const current = listClusters(document).find(({ name }) => name === context?.cluster)
  if (context === undefined || current === undefined) return text
  if (current.marker === undefined && update.fleet.servers.length === 0) return text
  const before: unknown = document.toJS()
  new ContextEditor(document, update, context, current).apply()
  if (sameJson(before, document.toJS())) return text
  if (/^\{\s*"/.test(text)) return `${JSON.stringify(document, null, 2)}\n`
  return document.toString({ lineWidth: 0, indentSeq: !/^- /m.test(text) })
}

class ContextEditor {
  readonly #document: Document
  readonly #update: ServerUpdate
  readonly #context: Context
  /** The cluster of the current context, before any edit. */
  readonly #current: Cluster
  readonly #main: Cluster

  constructor(document: Document, update: ServerUpdate, context: Context, current: Cluster) {
    this.#document = document
    this.#update = update
    this.#context = context
    this.#current = current
    const { fleetID } = update.fleet
    const main = listClusters(document).find((cluster) => isMain(cluster, fleetID) && !isEdited(cluster))
    this.#main = main && isMember(current, fleetID) ? main : current
  }

  apply(): void {
    const { fleet } = this.#update
    const { name, fields, marker } = this.#current
    this.#setAddress(name, fields.server, this.#current === this.#main ? undefined : marker?.member)
    this.#moveMainAddress()
    for (const cluster of listClusters(this.#document)) if (this.#isObsolete(cluster)) this.#removeMember(cluster)
    for (const server of fleet.servers) this.#ensureMember(server)
    for (const member of this.#listMembers())
      for (const field of SHARED_FIELDS) this.#setField(member.name, field, fields[field])
  }

  #listMembers(): Cluster[] {
    return listClusters(this.#document).filter((cluster) => isMember(cluster, this.#update.fleet.fleetID))
  }

  /** kubectl uses only this address. One that belongs to no single server is a load balancer or a tunnel, and stays. */
  #moveMainAddress(): void {
    const { workingUrl } = this.#update
    const { name, fields } = this.#main
    const [owner, secondOwner] = this.#listMembers().filter((member) => listAddresses(member).includes(fields.server))
    if (owner === undefined || secondOwner !== undefined) return
    if (workingUrl === undefined || listAddresses(owner).includes(workingUrl)) return
    const wasTried = this.#main === this.#current
    if (!wasTried && !this.#isObsolete(owner)) return
    this.#setAddress(name, workingUrl, undefined)
    this.#setField(name, 'tls-server-name', SERVER_NAME)
  }

  /** Whether the cluster is that of a removed server, or of a server of the fleet that this kubeconfig has left. */
  #isObsolete({ marker }: Cluster): boolean {
    const { fleetID, servers, isComplete } = this.#update.fleet
    if (marker?.member === undefined) return false
    const { name, url } = marker.member
    if (marker.fleetID === fleetID)
      return isComplete && !servers.some((server) => server.url === url && server.name === name)
    const isStillUsed = listClusters(this.#document).some((cluster) => isMain(cluster, marker.fleetID))
    return marker.fleetID === this.#current.marker?.fleetID && !isStillUsed
  }

  /** The current context and the user's own contexts are kept, and get the main cluster. */
  #removeMember({ name }: Cluster): void {
    if (this.#update.externalNames?.has(name)) return
    const document = this.#document
    const isSelected = name === this.#context.name || name === document.get('current-context')
    for (const [index, context] of [...listContexts(document).entries()].toReversed()) {
      if (context.cluster !== name) continue
      if (context.name === name && !isSelected) document.deleteIn(['contexts', index])
      else document.setIn(['contexts', index, 'context', 'cluster'], this.#main.name)
    }
    document.deleteIn(['clusters', this.#findIndex(name)])
  }

  #ensureMember(server: FleetServer): void {
    const address = this.#update.aliases?.get(server.url) ?? server.url
    const existing = this.#listMembers().find(({ marker }) => marker?.member?.url === server.url)
    if (existing !== undefined) {
      if (existing.fields.server === server.url) this.#setAddress(existing.name, address, existing.marker?.member)
      return
    }
    const name = this.#chooseName(`${this.#main.name}-${server.name}`)
    const { user, namespace } = this.#context
    this.#append('clusters', { name, cluster: { server: address, 'tls-server-name': SERVER_NAME } })
    this.#append('contexts', { name, context: { cluster: name, user, namespace } })
    this.#setAddress(name, address, server)
  }

  #chooseName(preferred: string): string {
    const entries = [...listClusters(this.#document), ...listContexts(this.#document)]
    const taken = new Set([...entries.map(({ name }) => name), ...(this.#update.externalNames ?? [])])
    let name = preferred
    for (let suffix = 2; taken.has(name); suffix++) name = `${preferred}-${suffix}`
    return name
  }

  #setAddress(name: string, address: string, member: FleetServer | undefined): void {
    const { fleetID } = this.#update.fleet
    const marker: Marker = { fleetID, addressHash: hashAddress(address), ...(member && { member }) }
    const cluster = listClusters(this.#document).find((each) => each.name === name)
    if (sameJson(cluster?.marker, marker) && cluster?.fields.server === address) return
    const others = cluster?.fields.extensions?.filter((extension) => extension.name !== KUBECONFIG_EXTENSION) ?? []
    this.#setField(name, 'server', address)
    const extensions = [...others, { name: KUBECONFIG_EXTENSION, extension: marker }]
    this.#setField(name, 'extensions', this.#document.createNode(extensions))
  }

  #setField(name: string, field: string, value: unknown): void {
    const path = ['clusters', this.#findIndex(name), 'cluster', field]
    if (value === undefined) this.#document.deleteIn(path)
    else this.#document.setIn(path, value)
  }

  #findIndex(name: string): number {
    return listClusters(this.#document).findIndex((cluster) => cluster.name === name)
  }

  #append(list: 'clusters' | 'contexts', entry: object): void {
    const document = this.#document
    if (document.get(list)) document.addIn([list], document.createNode(entry))
    else document.set(list, document.createNode([entry]))
  }
}

function listClusters(document: Document): Cluster[] {
  const entries: readonly { name: string; cluster: ClusterFields }[] = document.toJS()?.clusters ?? []
  return entries.map(({ name, cluster: fields }) => {
    const marker = fields.extensions?.find((extension) => extension.name === KUBECONFIG_EXTENSION)?.extension
    return { name, fields, marker: (marker ?? undefined) as Marker | undefined }
  })
}

function listContexts(document: Document): Context[] {
  const entries: readonly { name: string; context: Omit<Context, 'name'> }[] = document.toJS()?.contexts ?? []
  return entries.map(({ name, context }) => ({ ...context, name }))
}

function listAddresses({ fields, marker }: Cluster): string[] {
  return [...new Set([fields.server, marker?.member?.url ?? fields.server])]
}

function isMember({ marker }: Cluster, fleetID: string): boolean {
  return marker?.fleetID === fleetID && marker.member !== undefined
}

function isMain({ marker }: Cluster, fleetID: string): boolean {
  return marker?.fleetID === fleetID && marker.member === undefined
}

function isEdited({ fields, marker }: Cluster): boolean {
  return marker?.addressHash !== hashAddress(fields.server)
}

/** The prefix keeps every YAML parser from reading the digits as a number. */
function hashAddress(address: string): string {
  return `sha256-${createHash('sha256').update(address).digest('hex').slice(0, 12)}`
}

/** An edit to a node with an alias would change other entries too. */
function hasAliases(document: Document): boolean {
  let isFound = false
  visit(document, {
    Alias: () => {
      isFound = true
    },
  })
  return isFound
}
