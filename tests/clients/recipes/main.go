// Calls one Go recipe of docs/clients.md. ../recipes.mjs describes the commands.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	cli, err := connect()
	if err != nil {
		panic(err)
	}
	ctx, argument := context.Background(), os.Args[2]
	input := bufio.NewScanner(os.Stdin)
	ask := func(line string) string {
		fmt.Println(line)
		input.Scan()
		return input.Text()
	}
	switch os.Args[1] {
	case "watch":
		err = watchPrefix(ctx, cli, argument, func(values map[string]string) {
			text, _ := json.Marshal(values)
			ask(string(text))
		})
	case "lock":
		err = runLocked(ctx, cli, func() string { return ask("locked") })
	case "fence":
		err = runFenced(ctx, cli, func(_ context.Context, token int64) error {
			ask(fmt.Sprint(token))
			return nil
		})
	case "cancel":
		ctx, cancel := context.WithCancel(ctx)
		go func() { input.Scan(); cancel() }()
		err = lead(ctx, cli, argument, func(context.Context, clientv3.Cmp) {})
	case "revoked":
		attempts := 0
		_, err = withRetries(ctx, func(ctx context.Context) (any, error) {
			attempts++
			return cli.Revoke(ctx, 7)
		})
		fmt.Println(attempts)
	case "lead":
		err = lead(ctx, cli, argument, func(ctx context.Context, _ clientv3.Cmp) {
			done := make(chan string, 1)
			go func() { done <- ask("leading") }()
			select {
			case <-done:
			case <-ctx.Done():
			}
		})
	case "guard":
		err = lead(ctx, cli, argument, func(_ context.Context, guard clientv3.Cmp) {
			resp, err := cli.Txn(ctx).If(guard).Then(clientv3.OpPut("plan", ask("leading"))).Commit()
			if err != nil {
				panic(err)
			}
			fmt.Println(map[bool]string{true: "written", false: "rejected"}[resp.Succeeded])
		})
	case "register":
		err = register(ctx, cli, argument)
	}
	if err != nil {
		fmt.Println("failed:", err)
	} else {
		fmt.Println("returned")
	}
}
