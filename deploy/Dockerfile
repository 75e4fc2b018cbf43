# The image that `cargo xtask dist` also packs as an archive, for those who want to add to it. That
# command builds the static binary and copies this file to `target/dist`, so that
#
#     docker build -t coracle:RELEASE target/dist
#
# needs no network. The image contains links with the names of etcd's programs, so manifests with
# `command: ["etcd", …]` and calls such as `docker exec … etcdctl …` work unchanged.
FROM scratch
# /usr/local/bin/coracle with the links etcd, etcdctl and etcdutl, the licences, root certificates,
# time zones, an empty /tmp, and /etc/coracle-image, by which a member recognises the image.
COPY root/ /
# As in etcd's image.
WORKDIR /var/lib/etcd
ENV PATH=/usr/local/bin
# The ports for clients and for other members.
EXPOSE 2379 2380
VOLUME /var/lib/coracle
# --container only changes defaults: the member listens for clients on all addresses and stores its
# data in the volume. Other flags would be in conflict with the container's variables (ETCD_NAME=…).
CMD ["/usr/local/bin/etcd", "--container"]
