/** The project `shop`: WordPress and MariaDB from Debian's packages, and a client that writes and reads a post. */
import { createHash, randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { architecture } from '../../../crds/kubernetes/node-labels.ts'
import { type UserDocker, writeProject } from '../../support/compose/compose.ts'
import type { Packages } from '../../support/lab/debian-packages.ts'
import { importDebianImage } from '../../support/pods/debian-image.ts'

const WITH_DEPENDENCIES = { suite: 'bookworm', architecture: architecture(process.arch) }
const MARIADB: Packages = {
  ...WITH_DEPENDENCIES,
  name: 'compose-mariadb',
  packages: ['mariadb-server-core', 'mariadb-client-core', 'busybox'],
}
const PHP: Packages = {
  ...WITH_DEPENDENCIES,
  name: 'compose-php',
  packages: ['php8.2-cli', 'php8.2-mysql', 'php8.2-xml', 'busybox'],
}
/** Without its dependencies, which include Apache and Perl. */
const WORDPRESS: Packages = {
  name: 'compose-wordpress',
  suite: 'bookworm',
  packages: ['wordpress', 'wordpress-theme-twentytwentythree', 'php-getid3'],
}
const TIMEOUT = { timeoutMs: 300_000 }
const ADMIN = { name: 'admin', password: 'correct-horse-battery' }

/** Returns the directory of a new copy of the project. Its database image is built by hand, outside Compose. */
export async function createShop(user: UserDocker): Promise<string> {
  await importDebianImage(user, 'debian-mariadb', [MARIADB])
  await importDebianImage(user, 'debian-wordpress', [PHP, WORDPRESS])
  const directory = writeProject('shop', { '.env': `DB_PASSWORD=${randomBytes(12).toString('hex')}\n` })
  cpSync(join(import.meta.dirname, 'shop'), directory, { recursive: true })
  await user.docker(['build', '--tag', 'shop-mariadb:10.11', join(directory, 'db')], TIMEOUT)
  return directory
}

/** Sends a GET, or a POST if there is a body, and resolves with the body of a successful response. */
export type Site = (path: string, body?: string) => Promise<string>

/** A post is a row in the database, and its attachment is a file in the volume `uploads`. */
export interface Post {
  readonly id: string
  readonly text: string
  readonly attachmentPath: string
  readonly attachment: string
}

export async function installWordPress(site: Site): Promise<void> {
  const form = new URLSearchParams({
    weblog_title: 'Shop',
    user_name: ADMIN.name,
    admin_password: ADMIN.password,
    admin_password2: ADMIN.password,
    admin_email: 'admin@shop.example',
  })
  assert.match(await site('/wp-admin/install.php?step=2', form.toString()), 'Success!')
}

export async function publishPost(site: Site): Promise<Post> {
  const text = `order-${randomBytes(8).toString('hex')}`
  const attachment = randomBytes(100_000).toString('hex')
  const created = await callXmlRpc(site, 'wp.newPost', {
    post_status: '<string>publish</string>',
    post_content: `<string>${text}</string>`,
  })
  const uploaded = await callXmlRpc(site, 'wp.uploadFile', {
    name: `<string>${text}.txt</string>`,
    type: '<string>text/plain</string>',
    bits: `<base64>${btoa(attachment)}</base64>`,
  })
  const [, id] = /<string>(\d+)</.exec(created) ?? []
  const [attachmentPath] = /\/uploads\/[\w/-]{1,100}\.txt/.exec(uploaded) ?? []
  assert.ok(id, created)
  assert.ok(attachmentPath, uploaded)
  return { id, text, attachmentPath, attachment }
}

export async function expectPost(site: Site, post: Post): Promise<true> {
  const digest = (content: string) => createHash('sha256').update(content).digest('hex')
  assert.match(await site(`/?p=${post.id}`), `<p>${post.text}</p>`)
  assert.is(digest(await site(post.attachmentPath)), digest(post.attachment))
  return true
}

/** The values of `fields` are XML. */
async function callXmlRpc(site: Site, method: string, fields: Readonly<Record<string, string>>): Promise<string> {
  const members = Object.entries(fields).map(
    ([name, value]) => `<member><name>${name}</name><value>${value}</value></member>`,
  )
  const values = ['<int>1</int>', ADMIN.name, ADMIN.password, `<struct>${members.join('')}</struct>`]
  const params = values.map((value) => `<param><value>${value}</value></param>`).join('')
  const call = `<methodCall><methodName>${method}</methodName><params>${params}</params></methodCall>`
  const response = await site('/xmlrpc.php', `<?xml version="1.0"?>${call}`)
  assert.not.match(response, '<fault>', response)
  return response
}
