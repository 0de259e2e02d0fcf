# Usage: server.pl PORT VERSION. An ordinary HTTP server: it responds with 503 while it warms up, and exits at once on
# SIGTERM. It never warms up if VERSION is "broken", or while a file "stalled" that existed at its start remains.
# A request for /unless/PATH fails while the file /PATH exists.
use strict;
use IO::Socket::INET;

my ($port, $version) = @ARGV;
my $stall_file = $0 =~ s/server\.pl$/stalled/r;
my $is_stalled = -e $stall_file;
my $warm_at = time + 5;
$SIG{TERM} = sub { exit 0 };
$SIG{PIPE} = 'IGNORE';

my $listener = IO::Socket::INET->new(LocalPort => $port, Listen => 64, ReuseAddr => 1) or die "listen: $!";
while (1) {
  my $client = $listener->accept or next;
  my ($block_file) = scalar(<$client>) =~ m{^GET /unless(/\S+)};
  while (my $line = <$client>) { last if $line eq "\r\n" }
  $is_stalled &&= -e $stall_file;
  my $is_ready = $version ne 'broken' && !$is_stalled && time >= $warm_at;
  $is_ready = 0 if $block_file && -e $block_file;
  my $status = $is_ready ? '200 OK' : '503 Service Unavailable';
  print $client "HTTP/1.0 $status\r\n\r\n$version $warm_at\n";
  close $client;
}
