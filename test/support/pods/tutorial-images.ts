/** Offline stand-ins for the images that tutorials use: busybox with scripts that produce the documented responses. */
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Engine } from '../../../node-agent/pods/engine.ts'
import { tempDir } from '../temp-dir.ts'
import { importBusybox, importDirectory } from './dockerd.ts'

const TUTORIALS = 'tutorials:1'
/** The command of each image. */
const IMAGES = {
  'busybox:1.28': 'sh',
  'gb-frontend:v5': 'guestbook',
  'gb-redis-follower:v2': 'redis-follower',
  'guestbook:v3': 'nginx',
  'mysql:8.0': 'mysqld',
  'nginx-slim:0.24': 'nginx',
  'nginx:1.14.2': 'nginx',
  'nginx:1.16.1': 'nginx',
  'perl:5.34.0': 'perl',
  'redis:6.0.5': 'redis-server',
  'wordpress:6.2.1-apache': 'wordpress',
}

/** PID 1 of a container exits on a signal only if it installs a handler. */
const serving = (command: string) => `trap 'kill $!; exit 0' TERM\n${command} &\nwait`
/** Pages are scripts whose output is the response. */
const servingPages = (directory: string) => serving(`httpd -f -p 80 -c /etc/pages.conf -h ${directory}`)
const PROGRAMS = {
  guestbook: servingPages('/srv/guestbook'),
  'mysql-answers': '[ "$(head -n 1)" = "$MYSQL_PASSWORD" ] && echo "welcome to $MYSQL_DATABASE" || echo denied',
  mysqld: serving('nc -ll -p 3306 -e mysql-answers'),
  nginx: serving('httpd -f -p 80 -h /usr/share/nginx/html'),
  perl: 'echo 3.14159265358979',
  'redis-answers': `while read -r verb key value; do
  case $verb in
    SET) echo "$value" >"/tmp/$key"; echo +OK ;;
    GET) echo "+$(cat "/tmp/$key")" ;;
    *) echo +PONG ;;
  esac
done`,
  'redis-cli': 'echo PING | nc -w 1 127.0.0.1 6379 | tr -d +',
  'redis-follower': serving('nc -ll -p 6379 -e redis-follows'),
  'redis-follows': 'exec nc redis-leader 6379',
  'redis-server': serving('nc -ll -p 6379 -e redis-answers'),
  // It unpacks itself into its volume, as the real one does.
  wordpress: `cp -n /srv/wordpress/* /var/www/html/\n${servingPages('/var/www/html')}`,
}
const PAGES = {
  'guestbook/guestbook.php': `case $QUERY_STRING in
  cmd=set*) echo "SET messages \${QUERY_STRING##*value=}" | nc redis-leader 6379 ;;
  *) echo GET messages | nc redis-follower 6379 ;;
esac`,
  'wordpress/index.php': 'echo "$WORDPRESS_DB_PASSWORD" | nc "$WORDPRESS_DB_HOST" 3306',
}

export async function importTutorialImages(engine: Engine): Promise<void> {
  const root = tempDir()
  await importBusybox(engine, root)
  await mkdir(join(root, 'usr/share/nginx/html'), { recursive: true })
  await writeFile(join(root, 'usr/share/nginx/html/index.html'), '<h1>Welcome to nginx!</h1>\n')
  await writeFile(join(root, 'etc/pages.conf'), '*.php:/bin/sh\n')
  await mkdir(join(root, 'var/www/html'), { recursive: true })
  for (const [path, script] of Object.entries(PAGES)) {
    await mkdir(join(root, 'srv', dirname(path)), { recursive: true })
    await writeFile(join(root, 'srv', path), `printf 'Content-Type: text/plain\\r\\n\\r\\n'\n${script}\n`)
  }
  for (const [name, script] of Object.entries(PROGRAMS))
    await writeFile(join(root, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  await importDirectory(engine, root, TUTORIALS)
  for (const [image, command] of Object.entries(IMAGES)) {
    const [repo, tag] = image.split(':')
    const container = await engine.docker.createContainer({ Image: TUTORIALS, Cmd: [command] })
    await container.commit({ repo, tag })
    await container.remove()
  }
}
