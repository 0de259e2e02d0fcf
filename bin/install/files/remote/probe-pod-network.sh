# shellcheck shell=sh
# Usage: probe-pod-network.sh PORT SOURCE_PORT PACKET_HEX ADDRESS...
# Sends a UDP packet to the network probes of other machines, and prints the address of each that replies.

# perl-base is an essential package of Debian.
perl -MIO::Select -MIO::Socket::INET -e '
  my ($port, $source_port, $packet, @addresses) = @ARGV;
  my %pending = map { $_ => 1 } @addresses;
  my $socket = IO::Socket::INET->new(Proto => "udp", LocalPort => $source_port) or die "UDP port $source_port: $!\n";
  send $socket, pack("H*", $packet), 0, pack_sockaddr_in($port, inet_aton($_)) for @addresses;

  my $deadline = time + 3;
  while (%pending and time < $deadline) {
    next unless IO::Select->new($socket)->can_read(1);
    my $sender = recv $socket, my $reply, 64, 0 or next;
    my $address = inet_ntoa((unpack_sockaddr_in($sender))[1]);
    print "$address\n" if delete $pending{$address};
  }' "$@"
