package link

// Shape is the set of links that a partition cuts.
type Shape []Pair

// Split returns the links in both directions between the groups a and b.
func Split(a, b []int) Shape {
	var cut Shape
	for _, i := range a {
		for _, j := range b {
			cut = append(cut, Pair{i, j}, Pair{j, i})
		}
	}
	return cut
}

// OneWay returns the links from each node of a group to a single target node, without the opposite direction.
func OneWay(from []int, to int) Shape {
	var cut Shape
	for _, f := range from {
		if f != to {
			cut = append(cut, Pair{f, to})
		}
	}
	return cut
}

// Bridge partitions nodes[1:] into two halves, leaving nodes[0] connected to both.
func Bridge(nodes []int) Shape {
	rest := nodes[1:]
	return Split(rest[:len(rest)/2], rest[len(rest)/2:])
}

// Ring arranges the nodes in a ring and cuts all links except those between close neighbours, so that each node sees a
// different majority. This is Jepsen's majorities-ring partition.
func Ring(nodes []int) Shape {
	n := len(nodes)
	reach := n / 4 // neighbours that a node can reach on each side of it; 1 for five nodes
	if 2*reach+1 <= n/2 {
		reach++
	}
	var cut Shape
	for i := range n {
		for j := range n {
			around := min((i-j+n)%n, (j-i+n)%n)
			if around > reach {
				cut = append(cut, Pair{nodes[i], nodes[j]})
			}
		}
	}
	return cut
}
