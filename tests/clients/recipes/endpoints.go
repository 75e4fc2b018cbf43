package main

import (
	"os"
	"strings"
)

// endpoints replaces the list in the manual's connect.
var endpoints = strings.Split(os.Getenv("ETCD_ENDPOINTS"), ",")
