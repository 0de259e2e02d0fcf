/** A shell script that creates an image from the host's static busybox, for hosts without a registry. */
export function importBusyboxScript(image: string, busybox = '/usr/bin/busybox'): string {
  return `set -e; root=$(mktemp -d); chmod 755 $root; mkdir $root/bin $root/tmp; cp ${busybox} $root/bin/
for name in $(${busybox} --list | grep -vx busybox); do ln -s busybox $root/bin/$name; done
tar -C $root -c . | docker import --change 'ENV PATH=/bin' - ${image}`
}
