/** A Compose project that stores each post as a file in its only volume, and a client that remembers its posts. */
import * as assert from 'uvu/assert'
import type { Shell } from '../../support/clients/manual.ts'
import { writeProject } from '../../support/compose/compose.ts'
import { send } from '../../support/ingress/objects.ts'
import { IMAGE } from '../power/fleet.ts'

const POSTS_URL = 'http://blog.example/cgi-bin/posts'
const REQUEST_TIMEOUT_MS = 5_000
const FILES = {
  'compose.yaml': `
services:
  web:
    image: ${IMAGE}
    command: httpd -f -p 8080 -h /www
    init: true
    restart: unless-stopped
    environment: [DIRECTORY]
    volumes: [uploads:/uploads, ./posts.sh:/www/cgi-bin/posts:ro]
    x-flotilla: {host: blog.example, port: 8080, tls: false}
volumes: {uploads: {}}
`,
  'posts.sh': `#!/bin/sh
store() { echo "$QUERY_STRING" | dd of="$DIRECTORY/$QUERY_STRING.post" conv=fsync; }
if [ "$REQUEST_METHOD" = POST ] && ! store; then printf 'Status: 500\\r\\n\\r\\n'; exit; fi
printf 'Content-Type: text/plain\\r\\n\\r\\n'
cat "$DIRECTORY"/*.post
`,
}

export class Blog {
  readonly #project = writeProject('blog', FILES)
  readonly #workstation: Shell
  readonly #address: string
  readonly #acknowledged: string[] = []
  #lastId = 0

  /** Requests go to the proxy at `address`. */
  constructor(workstation: Shell, address: string) {
    this.#workstation = workstation
    this.#address = address
  }

  /** The blog can store posts only if `directory` is that of its volume. */
  async deploy(directory = '/uploads'): Promise<void> {
    const command = `cd ${this.#project} && DIRECTORY=${directory} flotilla compose up --wait`
    const { code, output } = await this.#workstation(command)
    assert.is(code, 0, output)
  }

  /** Returns false if the blog refuses the post. Otherwise, asserts that it has all acknowledged posts. */
  async post(): Promise<boolean> {
    const id = String(++this.#lastId)
    const options = { method: 'POST', timeout: REQUEST_TIMEOUT_MS }
    const response = await send(this.#address, `${POSTS_URL}?${id}`, options).catch(() => undefined)
    if (response?.status !== 200) return false
    this.#acknowledged.push(id)
    const stored = response.body.split('\n')
    const lost = this.#acknowledged.filter((post) => !stored.includes(post))
    assert.equal(lost, [], `the blog has lost the posts ${lost.join(', ')}`)
    return true
  }
}
